"""Quorate on a real Linux kernel, in a virtual machine: `python -m tests.machine`.

    nodes/       power cuts under running nodes
    commands/    power cuts during the commands that rewrite a directory
    units/       the systemd units, by the steps of the manual
    engine/      the image and the Compose files in a container engine

The guest is Debian 13 under QEMU's software emulation, so it needs no KVM. It has no network device, and nothing is
mounted on the host. `build.py` makes it, `guest.py` runs it, `replay.py` cuts its power, and `agent.py`,
`inside.py` and `recovery.py` run in it.

Emulation is about twenty times slower than the host. Three choices make it usable:

- The guest's clock counts instructions (`-icount`), so a busy host causes no timeouts in the guest.
- The guest is saved after its boot and Quorate's imports. A test restores it, and forks the real command line.
- A run is recorded once, as a log of disk writes and flushes. Many cuts are then replayed from that log, and the host
  judges the files that the guest's kernel recovers.

The replayed disk honours flushes, and writes each block of 4 KiB whole or not at all.
"""
