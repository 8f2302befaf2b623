"""Google's client logs in to the FCM mock, sends, and recognises its errors."""

import firebase_admin
from firebase_admin import credentials, exceptions, messaging
from google.oauth2 import service_account
from only_mock import ARGS

# Otherwise google-auth would also ask Google for the account's allowed locations.
service_account.Credentials._is_regional_access_boundary_lookup_required = lambda _: False
messaging._MessagingService.FCM_URL = ARGS["url"] + "/v1/projects/{0}/messages:send"
firebase_admin.initialize_app(credentials.Certificate(ARGS["account"]))


def refused(error, **message):
    try:
        messaging.send(messaging.Message(**message))
    except error:
        return
    raise AssertionError(f"accepted: {message}")


android = messaging.AndroidConfig(priority="high", ttl=60, collapse_key="k")
messaging.send(messaging.Message(token=ARGS["token"], data={"a": "x" * 4095}, android=android))
messaging.send(messaging.Message(token=ARGS["token"]), dry_run=True)
for _ in range(21):
    messaging.send(messaging.Message(fid=ARGS["fid"], android=android))

refused(exceptions.InvalidArgumentError, token=ARGS["fid"])
refused(exceptions.InvalidArgumentError, fid=ARGS["fid"], data={"a": "x" * 4096})
refused(exceptions.InvalidArgumentError, fid=ARGS["fid"], data={"from": "x"})
refused(exceptions.InvalidArgumentError, fid=ARGS["fid"], android=messaging.AndroidConfig(ttl=29 * 86400))
refused(messaging.UnregisteredError, token=ARGS["failing"])
refused(messaging.SenderIdMismatchError, token=ARGS["failing"])
refused(messaging.QuotaExceededError, token=ARGS["failing"])
refused(messaging.ThirdPartyAuthError, token=ARGS["failing"])
