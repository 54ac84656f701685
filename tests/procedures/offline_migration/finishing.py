"""Takes a modelled site from any state to the end of its move, or back to ZooKeeper."""

from tests.procedures.offline_migration.modelled_site import BROKERS, Site


def go_on(site: Site) -> None:
    """To the end of the move that has begun, or of a new one."""
    if site.claimed is None:
        for id in BROKERS:
            assert site.revert_disks(id) == site.inspect(id) == []
        assert site.convert() == []
    site.restore()
    for id in BROKERS:
        codes = site.prepare(id, site.claimed)
        if codes and set(codes) != {"started"}:
            # The disk is of an earlier attempt, or the inventory was outdated.
            assert site.revert_disks(id) == []
            codes = site.prepare(id, site.claimed)
        assert set(codes) <= {"started"}
    assert site.start_new(BROKERS)


def go_back(site: Site) -> None:
    """With every broker on another host."""

    def revert_disks() -> list[str]:
        return [code for id in BROKERS for code in site.revert_disks(id)]

    if (attempt := site.claimed) is not None and (site.revert_zookeeper(attempt, None, ()) or revert_disks()):
        site.restore()
        site.save()
        assert site.revert_zookeeper(attempt, site.saved[-1], ()) == []
    assert revert_disks() == []
    assert site.start_old(BROKERS)
