"""--install-completion changes the file that the shell reads, or says what to add to it."""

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


@pytest.mark.parametrize(
    ("shell", "script"),
    [
        ("bash", ".bash_completions/quorate.sh"),
        ("zsh", ".zfunc/_quorate"),
        ("fish", ".config/fish/completions/quorate.fish"),
    ],
)
def test_install_writes_the_script_of_the_shell(shell, script, install, tmp_path):
    with pytest.raises(SystemExit, match="0"):
        install(shell)
    assert f"_QUORATE_COMPLETE=complete_{shell}" in (tmp_path / script).read_text()


def test_bash_completes_after_the_install(install, tmp_path):
    with pytest.raises(SystemExit, match="0"):
        install("bash")
    program = pathlib.Path(sys.executable).with_name("quorate")
    tab = '. ~/.bashrc; COMP_WORDS=("$0" topi) COMP_CWORD=1; _quorate_completion "$0"; echo $COMPREPLY'
    assert subprocess.check_output(["bash", "-c", tab, program], text=True).strip() == "topics"


def test_an_unreadable_startup_file_is_kept_and_the_error_says_what_to_do(install, tmp_path):
    (tmp_path / ".bashrc").write_bytes(b"# Gr\xfc\xdfe\n")
    error = install("bash").checked(1).err
    assert "can't decode byte 0xfc" in error
    assert "`quorate --show-completion`" in error
    assert (tmp_path / ".bashrc").read_bytes() == b"# Gr\xfc\xdfe\n"
