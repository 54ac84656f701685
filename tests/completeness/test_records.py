"""Each type of record is listed, replayed, stored in snapshots and audited."""

import importlib
import pkgutil

from quorate.controller.audit.changes import changes_of
from quorate.metadata import records as r
from quorate.metadata.image.writer import image_records
from quorate.metadata.records.features import _VERSIONS_SINCE
from tests.completeness.sample_log import PARTS, RECORDS, WITHOUT_EFFECT, steps
from tests.metadata.records.building import image_of

NOT_AUDITED = {
    # They follow from the routine requests of brokers.
    r.BrokerRegistrationChangeRecord,
    r.FenceBrokerRecord,
    r.UnfenceBrokerRecord,
    r.ProducerIdsRecord,
    # The controller or an offline command writes them, and no handler of a request.
    r.MigrationOrderRecord,
    r.ZkMigrationStateRecord,
    r.QuorumRecoveryRecord,
    r.RecoveryStateRecord,
    # It follows from changes of partitions.
    r.FormerIsrRecord,
}
AT_EVERY_LEVEL = {
    # Kafka has always had them.
    r.AccessControlEntryRecord,
    r.ClientQuotaRecord,
    r.ConfigRecord,
    r.FenceBrokerRecord,
    r.ProducerIdsRecord,
    r.RemoveAccessControlEntryRecord,
    r.RemoveTopicRecord,
    r.TopicRecord,
    r.UnfenceBrokerRecord,
    r.UnregisterBrokerRecord,
    # Every release that `storage downgrade` accepts replays them.
    r.MigrationOrderRecord,
    r.QuorumRecoveryRecord,
    r.FormerIsrRecord,
    r.RecoveryStateRecord,
}
IN_THE_PREVIOUS_RELEASE = {
    (r.QuorumRecoveryRecord.api_key, 0),
    (r.MigrationOrderRecord.api_key, 0),
    (r.RecoveryStateRecord.api_key, 0),
    (r.RecoveryStateRecord.api_key, 1),
    (r.FormerIsrRecord.api_key, 0),
}


def _names(record_classes) -> list[str]:
    return sorted({record_class.__name__ for record_class in record_classes})


def test_every_declared_record_is_listed_under_a_number_of_its_own():
    modules = [
        importlib.import_module(f"{r.__name__}.{found.name}") for found in pkgutil.iter_modules(r.__path__)
    ]
    classes = {value for module in modules for value in vars(module).values() if isinstance(value, type)}
    declared = {one for one in classes if issubclass(one, r.DataRecord)} - {r.DataRecord}
    unlisted = _names(one for one in declared if one not in r.ALL_RECORDS or one.__name__ not in r.__all__)
    numbers = [one.api_key for one in declared]

    assert not unlisted, f"add {unlisted} to AnyDataRecord and __all__ in metadata/records/__init__.py"
    assert not _names(one for one in declared if numbers.count(one.api_key) > 1), "they share an api_key"


def test_the_sample_log_has_every_type_of_record():
    missing = _names({*r.DATA_RECORDS.values()} - {*map(type, RECORDS)} - WITHOUT_EFFECT)

    assert not missing, f"add {missing} to tests/completeness/sample_log.py; the other tests then check it"


def test_every_record_changes_the_image():
    idle = [step.record for step in steps() if not step.changed_parts]

    assert not idle, f"metadata/image/delta.py must put {idle} into a part of metadata/image/image.py"


def test_every_part_of_the_image_is_changed_by_a_record():
    untouched = set(PARTS).difference(*(step.changed_parts for step in steps()))

    assert not untouched, f"add a record that changes {untouched} to tests/completeness/sample_log.py"


def test_a_snapshot_keeps_every_part():
    for step in steps():
        loaded = image_of(image_records(step.after))
        lost = [part for part in PARTS if getattr(loaded, part) != getattr(step.after, part)]

        assert not lost, f"metadata/image/writer.py must write {lost}, or a snapshot loses {step.record}"


def test_the_audit_log_describes_every_record():
    bare = set()
    for step in steps():
        (change,) = changes_of([step.record], step.before, step.after, with_partitions=True)
        if change == {"change": type(step.record).__name__}:
            bare.add(type(step.record))

    assert bare == NOT_AUDITED, (
        f"describe {_names(bare ^ NOT_AUDITED)} in controller/audit/changes.py and docs/audit-log.md, "
        "or correct NOT_AUDITED in this file"
    )


def test_no_record_reaches_a_release_that_cannot_replay_it():
    unguarded = _names({*r.DATA_RECORDS.values()} - _VERSIONS_SINCE.keys() - AT_EVERY_LEVEL)

    assert not unguarded, (
        f"an earlier release would stop at {unguarded}. Give a record of Kafka its metadata.version in "
        "_VERSIONS_SINCE of metadata/records/features.py. For one of ours, let `storage downgrade` refuse it in the "
        "log and in snapshots, and add it to AT_EVERY_LEVEL in this file"
    )


def test_the_previous_release_replays_each_version_of_a_quorate_record():
    declared = {
        (api_key, version)
        for api_key, record_class in r.DATA_RECORDS.items()
        if not record_class.in_kafka
        for version in range(record_class.versions[0], record_class.versions[1] + 1)
    }
    unknown = declared - IN_THE_PREVIOUS_RELEASE

    assert not unknown, f"let `storage downgrade` refuse a directory with {unknown}, and exempt them here"
