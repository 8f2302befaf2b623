package carillon

import org.json.JSONObject

/** Where a push service reaches this installation. */
public sealed class Address {
    /** An FCM registration token, or a Firebase installation id if [installation] is set. */
    public class Fcm(internal val token: String, internal val installation: Boolean = false) : Address()

    /** A UnifiedPush endpoint. Give [keys] only if your connector decrypts the messages itself. */
    public class WebPush(internal val endpoint: String, internal val keys: SubscriptionKeys? = null) : Address()

    /** Another vendor's token, for a [channel] of the app's wake webhook. */
    public class Webhook(internal val channel: String, internal val token: String) : Address()

    internal fun encode(own: SubscriptionKeys, muted: Boolean): EncodedAddress {
        val (service, fields) = when (this) {
            is Fcm -> "fcm" to JSONObject().put("token", token).put("installation", installation)
            is WebPush -> "webpush" to JSONObject().put("endpoint", endpoint)
            is Webhook -> "webhook" to JSONObject().put("channel", channel).put("token", token)
        }
        val keys = (this as? WebPush)?.keys ?: own
        fields.put("keys", JSONObject().put("p256dh", keys.p256dh).put("auth", keys.auth))
        return EncodedAddress(service, fields.toString(), muted)
    }
}

/** An address as the inbox takes it. [fields] is a JSON object. */
internal data class EncodedAddress(val service: String, val fields: String, val muted: Boolean) {
    /** Nodes before 0.4.0 refuse the member `muted`, even if it is false. */
    fun toJson(): JSONObject = JSONObject().put(service, JSONObject(fields).putOpt("muted", muted.takeIf { it }))
}

/** The public key and the authentication secret with which wakes are encrypted, in base64url. */
public class SubscriptionKeys(internal val p256dh: String, internal val auth: String)
