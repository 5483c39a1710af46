"""An application that runs until it is killed, with the library's defaults; scenarios.md says what it prints."""

import sys
from collections.abc import Callable

Role = Callable[[dict[str, str], dict[str, str]], None]


def run(produce: Role, consume: Role) -> bool:
    """Runs a role with the login and the settings, if the command line asks for one, and tells whether it has."""
    roles = {"produce": produce, "consume": consume}
    if len(sys.argv) < 3 or sys.argv[1] not in roles:
        return False

    with open(sys.argv[2]) as lines:
        login = dict(line.strip().split("=", 1) for line in lines)
    settings = dict(setting.split("=", 1) for setting in sys.argv[3:])

    roles[sys.argv[1]](login, settings)
    return True


def say(line: str) -> None:
    """Writes a line in one piece, since the libraries report from threads of their own."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def sent(value: str, error: object = None) -> None:
    say(f"acknowledged {value}" if error is None else f"failed {value} {error!r}")


def read(partition: int, offset: int, value: bytes) -> None:
    say(f"read {partition} {offset} {value.decode(errors='replace')}")
