"""aioapns logs in to the APNs mock, sends, and reads its errors."""

import asyncio
from pathlib import Path

from aioapns import APNs, NotificationRequest, PushType, connection
from only_mock import ARGS, MOCK

connection.APNsProductionClientProtocol.APNS_SERVER, connection.APNsProductionClientProtocol.APNS_PORT = MOCK


def client(team_id):
    key = Path(ARGS["key"]).read_text()
    return APNs(key=key, key_id=ARGS["key_id"], team_id=team_id, topic=ARGS["topic"], max_connections=1)


async def expect(apns, status, reason=None, **changes):
    request = {"device_token": ARGS["token"], "message": {"aps": {"alert": "Hi"}}, "push_type": PushType.ALERT}
    result = await apns.send_notification(NotificationRequest(**request | changes))
    assert (result.status, result.description) == (status, reason), (result.status, result.description, changes)


async def main():
    apns = client(ARGS["team_id"])
    background = {"message": {"aps": {"content-available": 1}}, "push_type": PushType.BACKGROUND}
    await expect(apns, "200", time_to_live=60, priority=10, collapse_key="k" * 64)
    await asyncio.gather(*(expect(apns, "200") for _ in range(20)))
    await expect(apns, "200", priority=5, **background)
    await expect(apns, "400", "BadPriority", priority=10, **background)
    await expect(apns, "400", "BadCollapseId", collapse_key="k" * 65)
    await expect(apns, "400", "BadDeviceToken", device_token=ARGS["sandbox"])
    await expect(apns, "400", "DeviceTokenNotForTopic", apns_topic="com.example.other")
    await expect(apns, "410", "Unregistered", device_token=ARGS["gone"])
    await expect(apns, "413", "PayloadTooLarge", message={"aps": {"alert": "x" * 4096}})
    apns.pool.connections[0].auth_provider.TOKEN_TTL = -1
    await expect(apns, "429", "TooManyProviderTokenUpdates")
    await expect(client("OTHERTEAM1"), "403", "InvalidProviderToken")


asyncio.run(main())
