"""Prints and installs the completion scripts of bash, zsh and fish.

Typer still computes the candidates. Its own scripts do not expand `~`, and its installer decodes and rewrites the
shell's startup file, which it expects in the home directory.
"""

import contextlib
import os
import pathlib
import subprocess
from collections.abc import Callable
from typing import Any, Final

import shellingham  # type: ignore[import-untyped]
import typer

from quorate.admin.text.shell import in_quotes
from quorate.cli.terminal.output import say
from quorate.metadata.command_errors import Refused

_SCRIPTS: Final = {
    "bash": r"""_quorate_completion() {
    local IFS=$'\n' program=$1
    # Expand ~, variables and quotes, but never a command substitution.
    [[ $program == *[\`\(\[]* ]] || eval "program=$program" 2> /dev/null
    COMPREPLY=( $(env COMP_WORDS="${COMP_WORDS[*]}" COMP_CWORD=$COMP_CWORD \
        _QUORATE_COMPLETE=complete_bash "$program" 2> /dev/null) )
    return 0
}
complete -o default -F _quorate_completion quorate
""",
    "zsh": r"""#compdef quorate
_quorate_completion() {
    local program=$words[1]
    # Expand ~, variables and quotes, but never a command substitution.
    [[ $program == *[\`\(\[]* ]] || eval "program=$program" 2> /dev/null
    [[ $program == */* ]] || program=quorate
    eval $(env _TYPER_COMPLETE_ARGS="${words[1,$CURRENT]}" \
        _QUORATE_COMPLETE=complete_zsh "$program" 2> /dev/null)
}
(( $+functions[compdef] )) || { autoload -Uz compinit; compinit; }
compdef _quorate_completion quorate
""",
    "fish": r"""function _quorate_completion
    set -l program (string replace -r '^(~|\$HOME)/' $HOME/ (commandline -o)[1])
    test -f $program; and string match -q '*/*' $program; or set program quorate
    env _QUORATE_COMPLETE=complete_fish _TYPER_COMPLETE_FISH_ACTION=$argv \
        _TYPER_COMPLETE_ARGS=(commandline -cp) $program 2> /dev/null
end
complete --command quorate --no-files \
    --condition '_quorate_completion is-args' \
    --arguments '(_quorate_completion get-args)'
""",
}
_ZSH_TIMEOUT_S: Final = 10


def run(option: str, by_typer: Callable[[], Any]) -> Any:
    """Runs --show-completion or --install-completion. Other shells, such as PowerShell, are left to `by_typer`."""
    shell = _current_shell()
    if shell not in _SCRIPTS:
        return by_typer()
    if option == "--show-completion":
        typer.echo(_SCRIPTS[shell], nl=False)
    else:
        _install(shell)
    raise typer.Exit


def _current_shell() -> str:
    try:
        return str(shellingham.detect_shell()[0])
    except shellingham.ShellDetectionFailure:
        return pathlib.PurePath(os.environ.get("SHELL", "")).name


def _install(shell: str) -> None:
    script, startup_file = _files(shell)
    line = "quorate --show-completion | source" if shell == "fish" else 'eval "$(quorate --show-completion)"'
    try:
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(_SCRIPTS[shell], encoding="ascii")
        if shell != "fish":  # it finds the script by its name
            line = f"source {in_quotes(str(script))}"
            _append_once(startup_file, os.fsencode(line))
    except (OSError, UnicodeError) as error:
        why = (
            f"{error.filename or startup_file}: {error.strerror}"
            if isinstance(error, OSError)
            else str(error)
        )
        raise Refused(
            f"Cannot install the {shell} completion.",
            why=why,
            remedy=f"add this line to {startup_file}:\n{line}",
        ) from error
    say(f"Installed the {shell} completion in {script}. Open a new shell to use it.")


def _files(shell: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Returns the path for the script, and the file that an interactive shell reads at its start."""
    home = pathlib.Path.home()
    if shell == "bash":
        return home / ".bash_completions/quorate.sh", home / ".bashrc"
    if shell == "zsh":
        directory = pathlib.Path(_zdotdir() or home).absolute()
        return directory / ".zfunc/_quorate", directory / ".zshrc"
    directory = pathlib.Path(os.environ.get("XDG_CONFIG_HOME") or home / ".config") / "fish"
    return directory / "completions/quorate.fish", directory / "config.fish"


def _zdotdir() -> str:
    """Asks zsh for ZDOTDIR, because .zshenv often sets it without exporting it. That file may print text too."""
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        command = ["zsh", "-c", r'printf "\0%s" "${ZDOTDIR-}"']
        output = subprocess.check_output(command, stdin=subprocess.DEVNULL, timeout=_ZSH_TIMEOUT_S)
        return os.fsdecode(output.rpartition(b"\0")[2])
    return os.environ.get("ZDOTDIR", "")


def _append_once(path: pathlib.Path, line: bytes) -> None:
    """Appends bytes, so that the file keeps its encoding, owner and links."""
    content = path.read_bytes() if path.exists() else b""
    if b"\0" in content:
        raise UnicodeError(f"{path} has null bytes, as in UTF-16; save it as UTF-8")
    if line not in map(bytes.strip, content.splitlines()):
        with path.open("ab") as file:
            file.write(b"\n" + line + b"\n")
