"""Google's client sends the notification of `Fixture::native` to the FCM mock."""

import firebase_admin
from firebase_admin import credentials, messaging
from google.oauth2 import service_account
from only_mock import ARGS

# Otherwise google-auth would also ask Google for the account's allowed locations.
service_account.Credentials._is_regional_access_boundary_lookup_required = lambda _: False
messaging._MessagingService.FCM_URL = ARGS["url"] + "/v1/projects/{0}/messages:send"
firebase_admin.initialize_app(credentials.Certificate(ARGS["account"]))

link, image, tag = "https://shop.test/7", "https://shop.test/7.png", ARGS["tag"]
android = messaging.AndroidNotification(tag=tag, channel_id="orders", sound="bell", notification_count=3, priority="high")
aps = messaging.Aps(
    badge=3, sound="bell.caf", thread_id="parcels", mutable_content=True, custom_data={"interruption-level": "time-sensitive"}
)
headers = {"apns-push-type": "alert", "apns-priority": "10", "apns-expiration": ARGS["expiration"], "apns-collapse-id": tag}
web = messaging.WebpushNotification(tag=tag, actions=[messaging.WebpushNotificationAction("track", "Track")])
messaging.send(
    messaging.Message(
        token=ARGS["token"],
        notification=messaging.Notification("Shipped", "Monday", image),
        data={"order": "7", "link": link, "carillon_id": "7"},
        android=messaging.AndroidConfig(priority="high", ttl=60, notification=android),
        apns=messaging.APNSConfig(headers, messaging.APNSPayload(aps), messaging.APNSFCMOptions(image=image)),
        webpush=messaging.WebpushConfig({"TTL": "60", "Urgency": "high"}, None, web, messaging.WebpushFCMOptions(link)),
    )
)
