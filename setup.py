"""Maps the top-level source folders and the manual into the package. All other settings are in pyproject.toml.

The build ignores the symbolic links in quorate/, because a zip or a clone may have text files in their place.
"""

from pathlib import Path

from setuptools import Command, find_namespace_packages, setup
from setuptools.command.build import build
from setuptools.errors import FileError

PACKAGES = ("raft", "metadata", "controller", "broker")
TARGETS = {name: Path("quorate", name) for name in PACKAGES} | {"docs": Path("quorate/docs.d")}
"""The path of each top-level folder in the wheel, which is also the path of its link in a clone."""


class MapFolders(Command):
    """A build step that copies the top-level folders. It implements setuptools' `SubCommand` protocol.

    `package_dir` cannot replace it: `docs.d` is not a package name, and an editable installation needs a check.
    """

    editable_mode = False

    def initialize_options(self) -> None:
        self.build_lib = None

    def finalize_options(self) -> None:
        self.set_undefined_options("build_py", ("build_lib", "build_lib"))

    def run(self) -> None:
        if self.editable_mode:
            check_links()
            return
        for target, source in self.get_output_mapping().items():
            self.mkpath(str(Path(target).parent))
            self.copy_file(source, target, preserve_mode=False)

    def get_output_mapping(self) -> dict[str, str]:
        return {
            str(self.build_lib / target / file.relative_to(folder)): str(file)
            for folder, target in TARGETS.items()
            for file in self._files_in(folder)
        }

    def get_outputs(self) -> list[str]:
        return list(self.get_output_mapping())

    def get_source_files(self) -> list[str]:
        return list(self.get_output_mapping().values())

    def _files_in(self, folder: str) -> list[Path]:
        patterns = ["*.py", *self.distribution.package_data[""]] if folder in PACKAGES else ["*.md"]
        files = [file for pattern in patterns for file in Path(folder).rglob(pattern)]
        if not files:
            raise FileError(f"{folder}/ is missing or empty. Build from a complete copy of the repository.")
        return sorted(file for file in files if not file.name.startswith("."))


class Build(build):
    sub_commands = [*build.sub_commands, ("map_folders", None)]  # noqa: RUF012


def check_links() -> None:
    """Fails unless the links work. An editable installation imports through them."""
    for folder, link in TARGETS.items():
        if link.resolve() != Path(folder).resolve():
            raise FileError(
                f"An editable installation needs {link} to be a symbolic link to ../{folder}, and it is not. "
                "Install without -e, or use `git clone -c core.symlinks=true`."
            )


setup(
    packages=find_namespace_packages(
        include=["quorate", "quorate.*"],
        exclude=[f"quorate.{name}{suffix}" for name in PACKAGES for suffix in ("", ".*")],
    ),
    cmdclass={"build": Build, "map_folders": MapFolders},
)
