"""The values that a write will replace, where Kafka's responses differ from Quorate's."""

from types import SimpleNamespace

import attrs

from quorate.admin.client.earlier_values import earlier_configs
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.protocol import configs


@attrs.frozen
class _Kafka39:
    """It describes the configs of client metrics without synonyms."""

    timeout_ms: int = 3

    @property
    def client(self):
        return SimpleNamespace(call_any=lambda request, timeout_ms: self.write(request))

    async def write(self, request):
        described = tuple(
            configs.DescribeConfigsResourceResult(
                name=name, value="1", read_only=False, config_source=source, is_sensitive=False
            )
            for name, source in (
                ("interval.ms", ConfigSource.CLIENT_METRICS),
                ("match", ConfigSource.DEFAULT),
            )
        )
        result = configs.DescribeConfigsResult(
            resource_type=ResourceType.CLIENT_METRICS, resource_name="apps", configs=described
        )
        return configs.DescribeConfigsResponse(results=(result,))


async def test_a_stored_config_is_found_without_synonyms():
    resource = ResourceType.CLIENT_METRICS, "apps"
    assert await earlier_configs(_Kafka39(), [resource], ["interval.ms", "match"]) == {
        resource: {"interval.ms": "1"}
    }
