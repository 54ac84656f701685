"""Builds the guest's disks, and keeps them between runs. It needs root.

The root has Debian, Python and Quorate's dependencies. Quorate itself is on a second disk, which takes seconds to
make. Each product is named after a digest of what it is made from, so several clones can share the folder.
"""

import compileall
import fcntl
import hashlib
import importlib.metadata
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from compression import zstd
from pathlib import Path
from typing import Final

import attrs
from packaging.requirements import Requirement

from tests import PACKAGES, ROOT, SOURCE
from tests.e2e.java.artifacts import cache

PROGRAMS: Final = ("qemu-system-x86_64", "qemu-img", "mmdebstrap", "micromamba", "mkfs.ext4", "mkfs.xfs")
DEBIAN_PACKAGES: Final = (
    "systemd-sysv,udev,dbus,kmod,iproute2,procps,linux-image-cloud-amd64,tiny-initramfs,e2fsprogs,xfsprogs,"
    "openssl,ca-certificates,netbase,curl,docker.io,docker-cli,docker-compose,containerd,runc,iptables,nftables"
)
_UNUSED_FOR_S: Final = 24 * 3600
_ZSTD_MAGIC: Final = b"\x28\xb5\x2f\xfd"

_FILES: Final = {
    "etc/hostname": "guest\n",
    "etc/hosts": "127.0.0.1 localhost guest\n",
    "etc/resolv.conf": "",
    "etc/machine-id": f"{'1' * 32}\n",  # without it, the first boot would enable every unit
    "etc/systemd/system/agent.service": """\
[Service]
User=root
ExecStartPre=mount -o ro /dev/vdc /opt/tree
ExecStart=/opt/python/bin/python3 /opt/agent/agent.py
[Install]
WantedBy=multi-user.target
""",
    "opt/agent/init": """\
#!/bin/sh
export PATH=/usr/local/bin:/usr/sbin:/usr/bin LANG=C.UTF-8 PYTHONPATH=/run/code:/opt/tree:/opt/dependencies
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs devtmpfs /dev
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /tmp; mkdir /run/code
ip link set lo up; modprobe xfs
exec /opt/python/bin/python3 /opt/agent/agent.py
""",
}
_SETUP: Final = """\
chmod +x /opt/agent/init
mkdir -p /opt/tree
ln -sf /opt/python/bin/python3.15 /usr/local/bin/
/opt/python/bin/python3 -m compileall -qq -j0 /opt/python/lib/python3.15 /opt/dependencies || true
systemctl -q enable agent
systemctl -q disable docker.service docker.socket containerd.service
systemctl -q mask getty.target serial-getty@ttyS0.service
rm -f /etc/systemd/system/timers.target.wants/*
touch /etc/.updated /var/.updated
mktirfs -o /initrd -m no -M no --include-modules=virtio_pci,virtio_blk,ext4 "$(ls /lib/modules)"
"""
"""Runs in the root, on the host. The guest would take long to compile bytecode, or to start unused services."""
_COMMAND: Final = """\
#!/bin/sh
PYTHONPATH=/opt/tree:/opt/dependencies exec /opt/python/bin/python3 -P -m quorate "$@"
"""


@attrs.frozen
class Disks:
    """What a guest boots from."""

    system: Path
    """A folder with `vmlinux`, `initrd` and `root.img`."""
    tree: Path
    """The disk with Quorate's current source. In the guest, its command is `/opt/tree/bin/quorate`."""


def guest_folder() -> Path:
    return Path(os.environ.get("TESTS_GUEST") or cache() / "guest").resolve()


def run(*command: object) -> None:
    """Runs a program on the host, which must succeed."""
    environment = os.environ | {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL, env=environment)


def missing_programs() -> list[str]:
    return [name for name in PROGRAMS if not shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin:/sbin")]


def kept(name: str, inputs: object, make: Callable[[Path], None]) -> Path:
    """Returns the folder that `make` fills for these inputs. Only the first caller makes it, and the others wait."""
    folder = guest_folder() / f"{name}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{folder}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            unfinished = Path(f"{folder}.part")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            make(unfinished)
            unfinished.rename(folder)
    return folder


def remove_unused() -> None:
    """Keeps the last used product of each name, and all that were used within a day. A use rewrites the lock file."""
    locks = sorted(guest_folder().glob("*-????????????.lock"), key=os.path.getmtime)
    last_used = {lock.name.rpartition("-")[0]: lock for lock in locks}
    for lock in locks:
        if lock not in last_used.values() and lock.stat().st_mtime < time.time() - _UNUSED_FOR_S:
            shutil.rmtree(lock.with_suffix(""), ignore_errors=True)
            lock.unlink()


def build() -> Disks:
    """Makes the disks that are missing or out of date."""
    agent = Path(__file__).with_name("agent.py").read_text()
    versions = sorted((name, package.version) for name, package in _dependencies().items())
    system = kept("system", (DEBIAN_PACKAGES, _FILES, _SETUP, agent, versions), _make_system)
    return Disks(system, kept("tree", (_COMMAND, source_digest()), _make_tree) / "tree.img")


def source_digest() -> str:
    """A digest of the product's source files."""
    digest = hashlib.sha256()
    for file in sorted(file for package in PACKAGES for file in (ROOT / package).rglob("*")):
        if file.is_file() and "__pycache__" not in file.parts:
            digest.update(bytes(file.relative_to(ROOT)) + file.read_bytes())
    return digest.hexdigest()


def _dependencies() -> dict[str, importlib.metadata.Distribution]:
    """The installed distributions that Quorate needs at run time."""
    needed = {}
    pending = [Requirement("quorate")]
    while pending:
        wanted = pending.pop()
        package = needed[wanted.name] = importlib.metadata.distribution(wanted.name)
        for requirement in map(Requirement, package.requires or ()):
            marker = requirement.marker
            if not marker or any(marker.evaluate({"extra": extra}) for extra in ("", *wanted.extras)):
                pending.append(requirement)
    del needed["quorate"]
    return needed


def _install_debian(folder: Path) -> None:
    options = ("--mode=root", "--variant=apt", "--dpkgopt=force-unsafe-io", f"--include={DEBIAN_PACKAGES}")
    run("unshare", "--mount", "mmdebstrap", *options, "trixie", folder / "root")


def _make_system(folder: Path) -> None:
    root = folder / "root"
    run("cp", "-a", kept("debian", DEBIAN_PACKAGES, _install_debian) / "root", root)
    place = ("--copy", "--prefix", root / "opt/python", "--relocate-prefix", "/opt/python")
    run("micromamba", "create", "-qy", "--no-pyc", *place, "-c", "conda-forge", "python=3.15")
    for package in _dependencies().values():
        for file in package.files or ():
            if ".." not in file.parts and file.suffix != ".pyc":
                (root / "opt/dependencies" / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file.locate(), root / "opt/dependencies" / file)
    (root / "opt/agent").mkdir()
    shutil.copy(Path(__file__).with_name("agent.py"), root / "opt/agent")
    for name, text in _FILES.items():
        (root / name).write_text(text)
    run("unshare", "--net", f"--mount-proc={root}/proc", "chroot", root, "sh", "-ec", _SETUP)
    (root / "initrd").rename(folder / "initrd")
    packed = next(root.glob("boot/vmlinuz-*")).read_bytes()  # the guest would take long to unpack it
    (folder / "vmlinux").write_bytes(zstd.ZstdDecompressor().decompress(packed[packed.index(_ZSTD_MAGIC) :]))
    run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, folder / "root.img", "12G")
    shutil.rmtree(root)


def _make_tree(folder: Path) -> None:
    tree = folder / "tree"
    for package in PACKAGES:
        compileall.compile_dir(ROOT / package, quiet=1)
    shutil.copytree(SOURCE, tree / "quorate")
    installed = importlib.metadata.distribution("quorate")
    (tree / f"quorate-{installed.version}.dist-info").mkdir()
    metadata = f"Metadata-Version: 2.1\nName: quorate\nVersion: {installed.version}\n"
    (tree / f"quorate-{installed.version}.dist-info/METADATA").write_text(metadata)
    (tree / "bin").mkdir()
    (tree / "bin/quorate").write_text(_COMMAND)
    (tree / "bin/quorate").chmod(0o755)
    run("mkfs.ext4", "-q", "-b4096", "-O", "^has_journal", "-d", tree, folder / "tree.img", "256M")
    shutil.rmtree(tree)
