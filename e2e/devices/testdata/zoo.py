"""make DIR creates every kind of file that a command can. show prints what a command can see of them."""

import hashlib
import os
import socket
import stat
import struct
import sys

ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"


def write(name, mode=0o644):
    with open(name, "wb") as f:
        f.write(os.fsencode(name))
    os.chmod(name, mode)


def acl():
    none = 0xFFFFFFFF
    rules = [(1, 7, none), (2, 5, os.getuid()), (4, 0, none), (8, 1, os.getgid()), (16, 5, none), (32, 0, none)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *rule) for rule in rules)


def make(top):
    os.mkdir(top)
    os.chdir(top)
    for name in ["empty", "links", "setgid", "sticky", "closed", "acl"]:
        os.mkdir(name)
    for name in ["plain", "new\nline", b"\xff\xfe", "-", " ", "n" * 255, "a", "A", "few", "many", "acl/file", "old", "future"]:
        write(name)
    os.link("plain", "links/plain")
    for name, mode in {"setuid": 0o4755, "setgid/file": 0o2755, "closed/file": 0, "readonly": 0o444}.items():
        write(name, mode)
    os.link("setuid", "links/setuid")
    with open("sparse", "wb") as f:
        f.seek(1 << 20)
        f.write(b"x" * 4096)
        f.truncate(3 << 20)
    for name, target in {"relative": "plain", "absolute": "/etc/passwd", "dangling": b"\xff/none", "loop": "loop"}.items():
        os.symlink(target, name)
    for name in ["fifo", "closed/fifo", "acl/fifo", b"fifo\xff"]:
        os.mkfifo(name, 0o640)
    socket.socket(socket.AF_UNIX).bind("socket")
    os.setxattr("few", "user.key", b"\0\xff")
    os.setxattr("empty", "user.empty", b"")
    for i in range(70):
        os.setxattr("many", f"user.{i}", b"v")
    os.chmod("many", 0)
    os.setxattr("acl/file", ACCESS, acl())
    os.setxattr("acl", DEFAULT, acl())
    for name, mode in {"setgid": 0o2775, "sticky": 0o1777, "closed": 0o1000}.items():
        os.chmod(name, mode)
    for name, ns in {"old": -(10**18) + 1, "future": 4 * 10**18 + 7, "relative": 5, "empty": 6, "fifo": 7}.items():
        os.utime(name, ns=(ns, ns), follow_symlinks=False)
    for _ in range(30):  # longer than PATH_MAX
        os.mkdir("d" * 200)
        os.chdir("d" * 200)
    os.mkfifo("deep")


def show(name, depth, inodes):
    st = os.lstat(name)
    facts = [depth, name[:20], oct(st.st_mode), st.st_mtime_ns, st.st_uid, st.st_gid]
    if stat.S_ISLNK(st.st_mode):
        print(*facts, os.readlink(name))
        return
    closed = st.st_mode & 0o400 == 0
    if closed:
        os.chmod(name, st.st_mode | 0o500)
    facts += [(key, os.getxattr(name, key).hex()) for key in sorted(os.listxattr(name))]
    if stat.S_ISREG(st.st_mode):
        with open(name, "rb") as f:
            facts += [hashlib.sha256(f.read()).hexdigest()[:8], os.lseek(f.fileno(), 0, os.SEEK_DATA)]
        facts += [st.st_nlink, inodes.setdefault(st.st_ino, name)]
    print(*facts)
    if stat.S_ISDIR(st.st_mode):
        parent = os.open(".", os.O_RDONLY)
        os.chdir(name)
        for child in sorted(os.listdir(b".")):
            show(child, depth + 1, inodes)
        os.fchdir(parent)
        os.close(parent)
    if closed:
        os.chmod(name, st.st_mode)


if sys.argv[1] == "make":
    make(sys.argv[2])
else:
    show(b".", 0, {})
