package carillon

import org.json.JSONObject

/** Where a push service reaches this installation. */
public sealed class Address {
    /** An FCM registration token, or a Firebase installation id if [installation] is set. */
    public class Fcm(internal val token: String, internal val installation: Boolean = false) : Address()

    /** A UnifiedPush endpoint. Give [keys] only if your connector decrypts the messages itself. */
    public class WebPush(internal val endpoint: String, internal val keys: SubscriptionKeys? = null) : Address()

    internal fun toJson(own: SubscriptionKeys): JSONObject {
        val (service, fields) = when (this) {
            is Fcm -> "fcm" to JSONObject().put("token", token).put("installation", installation)
            is WebPush -> "webpush" to JSONObject().put("endpoint", endpoint)
        }
        val keys = (this as? WebPush)?.keys ?: own
        fields.put("keys", JSONObject().put("p256dh", keys.p256dh).put("auth", keys.auth))
        return JSONObject().put(service, fields)
    }
}

/** The public key and the authentication secret with which wakes are encrypted, in base64url. */
public class SubscriptionKeys(internal val p256dh: String, internal val auth: String)
