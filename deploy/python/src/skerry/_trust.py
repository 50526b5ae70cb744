"""Refuses a context file that another user can change, by the rule of the skerry command.

It reads no ACLs: the group bits, which are an ACL's mask, count for the owning group alone.
"""

from __future__ import annotations

import os
import shlex
import stat
import sys
from pathlib import Path

_LIST = ".config/skerry/trusted-dirs"
_MAX_LINKS = 40


def check(path: Path, guest: int | None) -> None:
    """Raises ValueError. guest may own the file too, because the caller has named it."""
    if sys.platform == "win32" or path.is_char_device():
        return
    found = _problems(path, guest)
    if not found:
        return
    trusted = {part for line in _listed() for part in _walk(Path(line))}
    for part, problem in reversed(found):
        if part not in trusted:
            raise ValueError(
                f"read context {path}: {part} {problem}, who could run commands as you; use another directory, or check its content and run: "
                f"chmod go-w {shlex.quote(str(part))}; or if you trust them, run: mkdir -p ~/.config/skerry && echo {shlex.quote(str(part))} >> ~/{_LIST}"
            )


def _home() -> Path:
    return Path(os.environ.get("HOME") or "/")


def _listed() -> list[str]:
    file = _home() / _LIST
    if not file.is_file() or _problems(file, None):
        return []
    return [line.strip() for line in file.read_text().splitlines() if line.strip().startswith("/")]


def _walk(path: Path) -> dict[Path, os.stat_result]:
    """The entries that the kernel passes to resolve path, as far as they exist."""
    passed: dict[Path, os.stat_result] = {}
    at, rest, links = Path("/"), list(path.absolute().parts), 0
    while rest and links <= _MAX_LINKS:
        part = Path(os.path.normpath(at / rest.pop(0)))
        try:
            passed[part] = part.lstat()
        except OSError:
            break
        if stat.S_ISLNK(passed[part].st_mode):
            rest[:0] = part.readlink().parts
            links += 1
        else:
            at = part
    return passed


def _problems(path: Path, guest: int | None) -> list[tuple[Path, str]]:
    own = {os.geteuid(), 0}
    if os.geteuid() == 0 and os.environ.get("SUDO_UID", "").isdigit():
        own.add(int(os.environ["SUDO_UID"]))
    users = own if guest is None else own | {guest}
    passed, exempt = _walk(path), _walk(_home())
    found = []
    for part, info in passed.items():
        is_dir = stat.S_ISDIR(info.st_mode)
        owners = own if not is_dir and passed[part.parent].st_mode & stat.S_ISVTX else users
        if part in exempt:
            continue
        if info.st_uid not in owners and not (is_dir and _unmapped(info.st_uid)):
            found.append((part, f"belongs to user {info.st_uid}"))
        elif stat.S_ISLNK(info.st_mode) or (is_dir and info.st_mode & stat.S_ISVTX) or not _others(info, stat.S_IWOTH, users):
            continue
        elif not any(passed[up].st_uid in users and not _others(passed[up], stat.S_IXOTH, users) for up in part.parents):
            found.append((part, "is writable by other users"))
    return found


def _others(info: os.stat_result, permission: int, users: set[int]) -> bool:
    return bool(info.st_mode & permission) or (bool(info.st_mode & permission << 3) and not _private(info.st_gid, users))


def _private(gid: int, users: set[int]) -> bool:
    """Whether a group is the private group of one of the users."""
    import grp  # noqa: PLC0415 - Windows has neither module
    import pwd  # noqa: PLC0415

    try:
        group = grp.getgrgid(gid)
        user = pwd.getpwnam(group.gr_name)
    except KeyError:
        return False
    return user.pw_uid in users and user.pw_gid == gid and set(group.gr_mem) <= {user.pw_name}


def _unmapped(uid: int) -> bool:
    """Whether uid stands for an owner outside the caller's user namespace, such as the host's root."""
    try:
        return Path("/proc/sys/kernel/overflowuid").read_text().strip() == str(uid) and "4294967295" not in Path("/proc/self/uid_map").read_text()
    except OSError:
        return False
