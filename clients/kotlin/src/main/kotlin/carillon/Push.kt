package carillon

import org.json.JSONObject
import java.util.Base64

/** The id of the wakes of `carillon wake test`. */
internal const val TEST_ID = "0"
internal const val RECALL_TYPE = "application/vnd.carillon.recall"
private const val NOTIFICATION_TYPE = "application/vnd.carillon.notification+json"

/** A push, which has either a [notification] or a [payload]. Times are in milliseconds since the Unix epoch. */
public class Push(
    public val id: String,
    public val topic: String,
    public val time: Long,
    public val expires: Long,
    public val urgent: Boolean,
    /** Show the notification under this tag, so that a repetition or a newer push replaces it. */
    public val tag: String,
    public val collapseKey: String? = null,
    public val notification: Notification? = null,
    public val payload: ByteArray? = null,
    public val contentType: String? = null,
)

internal fun isId(text: String): Boolean = text.all { it in '0'..'9' } && text.toLongOrNull() != null

/** The inbox refuses a whole request for one invalid id, so none may enter the store. */
internal fun checkedId(id: String): String {
    require(isId(id)) { "a push id must be a decimal number" }
    return id
}

internal fun readPush(json: JSONObject): Push = Push(
    id = checkedId(json.getString("id")),
    topic = json.getString("topic"),
    time = json.getLong("time"),
    expires = json.getLong("expires"),
    urgent = json.getBoolean("urgent"),
    tag = json.getString("tag"),
    collapseKey = json.stringOrNull("collapse_key"),
    notification = json.optJSONObject("notification")?.let(::readNotification),
    payload = json.stringOrNull("payload")?.let { Base64.getDecoder().decode(it) },
    contentType = json.stringOrNull("content_type"),
)

internal fun readMqttPush(metadata: JSONObject, topic: String, contentType: String?, payload: ByteArray): Push {
    val notification = if (contentType == NOTIFICATION_TYPE) parseOrNull(payload.decodeToString()) { it } else null
    if (notification == null) {
        metadata.put("payload", Base64.getEncoder().encodeToString(payload)).putOpt("content_type", contentType)
    }
    return readPush(metadata.put("topic", topic).putOpt("notification", notification))
}
