"""A stepped controller whose ACLs, topics and quotas a test changes and restores."""

import contextlib

from quorate.admin.client.config_losses import inherited
from quorate.admin.client.min_isr import MIN_ISR
from quorate.history.single_change import ChangeSearch
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.configs.codes import AlterOperation, ConfigSource, ResourceType
from quorate.metadata.configs.losses import LOSSES
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.protocol import acls, configs, quotas, topics
from quorate.procedures.undo.plan import NodeSettings, plan_restore
from quorate.procedures.undo.run import run_steps
from quorate.procedures.undo.selection import Selection
from tests.controller.stepped_controller import codes, controller_with_broker, create


def acl(text, host="*"):
    """Parses `ALLOW app READ orders`. The resource may also be a prefix, `ord*`, or `cluster`, or `group:NAME`."""
    permission, user, operation, name = text.split()
    kind = Resource.CLUSTER if name == "cluster" else Resource.GROUP if ":" in name else Resource.TOPIC
    name = "kafka-cluster" if name == "cluster" else name.removeprefix("group:")
    is_prefix = name != "*" and name.endswith("*")
    return Acl(
        resource_type=kind.value,
        resource_name=name[:-1] if is_prefix else name,
        pattern_type=(Pattern.PREFIXED if is_prefix else Pattern.LITERAL).value,
        principal=f"User:{user}",
        host=host,
        operation=Operation[operation].value,
        permission_type=Permission[permission].value,
    )


def resource_of(acl):
    return acl.resource_type, acl.pattern_type, acl.resource_name


def defaults(static=None):
    """What a broker with these static configs describes."""
    return inherited({ConfigSource.STATIC_BROKER: static or {}}, (*LOSSES, MIN_ISR))


def replayed(image, *records):
    delta = MetadataDelta(image)
    delta.replay_all(records)
    return delta.apply(image.provenance)


class SteppedCluster:
    def __init__(self, *names, brokers=1):
        self.node = controller_with_broker()
        for id in range(2, brokers + 1):
            self.node.broker(id)
        if names:
            self.node.call(create(*names))

    @property
    def image(self):
        return self.node.controller.committed_image

    def toggle(self, *changed):
        """Adds each ACL, or removes it if it exists."""
        for one in changed:
            if one in self.image.acls.ids:
                self.node.call(acls.DeleteAclsRequest(filters=(convert_acl(one, acls.DeleteAclsFilter),)))
            else:
                request = acls.CreateAclsRequest(creations=(convert_acl(one, acls.AclCreation),))
                assert self.node.call(request).results[0].error_code is ErrorCode.none

    def configure(self, name, values, kind=ResourceType.TOPIC):
        changes = tuple(
            configs.IncrementalAlterableConfig(
                name=key,
                config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
                value=value,
            )
            for key, value in values.items()
        )
        resource = configs.IncrementalAlterConfigsResource(
            resource_type=kind, resource_name=name, configs=changes
        )
        return codes(self.node.call(configs.IncrementalAlterConfigsRequest(resources=(resource,))))[0]

    def set_quota(self, entity, key, value):
        parts = tuple(quotas.EntityData(entity_type=kind, entity_name=name) for kind, name in entity)
        entry = quotas.AlteredEntry(
            entity=parts, ops=(quotas.OpData(key=key, value=value or 0.0, remove=value is None),)
        )
        assert (
            self.node.call(quotas.AlterClientQuotasRequest(entries=(entry,))).entries[0].error_code
            is ErrorCode.none
        )

    def delete(self, topic):
        self.node.call(
            topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=topic),), timeout_ms=1000)
        )

    def create(self, topic):
        self.node.call(create(topic))

    @property
    def broker(self):
        return str(min(self.image.cluster.brokers))

    def plan(self, earlier, selection, brokers=None, *, current=None, change=None, **known):
        known.setdefault("static", {self.broker: defaults()})
        settings = NodeSettings(defaults=[defaults()] if brokers is None else brokers, **known)
        return plan_restore(earlier, current or self.image, selection, settings, change)

    def plan_change(self, offset, selection=None, **known):
        search = ChangeSearch(offset)
        assert all(map(search.take, self.node.log))
        return self.plan(
            search.earlier, selection or Selection(everything=True), change=search.change, **known
        )

    def run(self, steps, call=None):
        """Carries out the steps, and returns their results. `call` stands between the requests and the controller."""

        async def send(request):
            return (call or self.node.call)(request)

        results = []
        with contextlib.suppress(StopIteration):
            run_steps(send, steps, results).send(None)  # nothing in it waits
        return results
