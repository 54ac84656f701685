"""--install-completion changes the file that the shell reads, or prints the line to add."""

import pathlib
import subprocess
import sys

import pytest

from tests.rigs.commands import call_main


@pytest.fixture
def install(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))

    def run(shell):
        monkeypatch.setattr("shellingham.detect_shell", lambda: (shell, shell))
        return call_main("--install-completion")

    return run


@pytest.mark.parametrize("content", [b"# Gr\xfc\xdfe\r\n", b"# no newline"])
def test_install_keeps_the_bytes_of_the_startup_file_and_adds_one_line(content, install, tmp_path):
    (tmp_path / ".bashrc").write_bytes(content)
    install("bash").checked()
    install("bash").checked()
    line = f"\nsource '{tmp_path}/.bash_completions/quorate.sh'\n"
    assert (tmp_path / ".bashrc").read_bytes() == content + line.encode()


@pytest.mark.parametrize(
    ("shell", "variable", "file"),
    [("zsh", "ZDOTDIR", ".zshrc"), ("fish", "XDG_CONFIG_HOME", "fish/completions/quorate.fish")],
)
def test_install_uses_the_configured_directory(shell, variable, file, install, tmp_path, monkeypatch):
    monkeypatch.setenv(variable, str(tmp_path / "other"))
    install(shell).checked()
    assert "_quorate" in (tmp_path / "other" / file).read_text()
    assert [path.name for path in tmp_path.iterdir()] == ["other"]


@pytest.mark.parametrize(("file", "line"), [(".bashrc", "source '"), (".bash_completions", 'eval "$(')])
def test_a_failed_install_prints_the_line_to_add(file, line, install, tmp_path):
    (tmp_path / file).write_text("# text\n", encoding="utf-16")
    assert f"to {tmp_path}/.bashrc: {line}" in " ".join(install("bash").checked(1).err.split())
    assert (tmp_path / file).read_text(encoding="utf-16") == "# text\n"


@pytest.mark.parametrize(
    ("typed", "offered"),
    [(r"~/my\ bin/quorate", "topics"), ('"$HOME/my bin"/quorate', "topics"), (r"$(pwd)/my\ bin/quorate", "")],
)
def test_bash_expands_the_path_of_the_command_but_runs_no_substitution(typed, offered, install, tmp_path):
    install("bash").checked()
    (tmp_path / "my bin").symlink_to(pathlib.Path(sys.executable).parent)
    tab = '. ~/.bashrc; COMP_WORDS=("$0" topi) COMP_CWORD=1; _quorate_completion "$0"; echo $COMPREPLY'
    assert subprocess.check_output(["bash", "-c", tab, typed], cwd=tmp_path, text=True).strip() == offered
