package carillon

import carillon.Notification.Interruption
import org.json.JSONObject

/** Reads the wakes of a native address, which an updated app has until it registers. */
internal object Native {
    const val ID_KEY = "carillon_id"
    private val WEB_KEYS = setOf(ID_KEY, "title", "body", "url", "image", "tag", "actions", "silent")

    /** In Firebase's format, [shown] is the message's `notification`, and the rest is in its [data]. */
    fun fromFirebase(data: Map<String, String>, shown: Notification, tag: String?): Push? =
        push(data[ID_KEY], tag, shown.copy(link = data["link"], data = data - ID_KEY - "link"))

    /** In OneSignal's format for FCM, objects and arrays are JSON texts. */
    fun fromOneSignal(data: Map<String, String>): Push? {
        val custom = parseOrNull(data["custom"] ?: return null) { it } ?: return null
        val buttons = data["o"]?.let { text -> parseOrNull("""{"o":$text}""") { it.optJSONArray("o") } }
        val json = JSONObject(data).put("custom", custom).put("o", buttons)
        return push(data[ID_KEY], data["carillon_tag"], oneSignal(json) ?: return null)
    }

    fun fromWebPush(json: JSONObject): Push? {
        val notification = oneSignal(json) ?: Notification(
            title = json.getString("title"),
            body = json.stringOrNull("body"),
            link = json.stringOrNull("url"),
            image = json.stringOrNull("image"),
            data = json.toStringMap() - WEB_KEYS,
            sound = "none".takeIf { json.optBoolean("silent") },
            actions = readActions(json.optJSONArray("actions"), id = "action", title = "title", link = "url"),
        )
        return push(json.stringOrNull(ID_KEY), json.stringOrNull("tag"), notification)
    }

    private fun oneSignal(json: JSONObject): Notification? {
        val custom = json.optJSONObject("custom") ?: return null
        val alert = json.stringOrNull("alert") ?: return null
        // Without a body, the title is sent as `alert`.
        val title = json.stringOrNull("title")
        return Notification(
            title = title ?: alert,
            body = alert.takeIf { title != null && it.isNotEmpty() },
            link = custom.stringOrNull("u"),
            image = json.stringOrNull("bicon") ?: json.stringOrNull("image"),
            data = custom.optJSONObject("a")?.toStringMap().orEmpty(),
            sound = json.stringOrNull("sound").let { if (it == "nil") "none" else it },
            channel = json.stringOrNull("oth_chnl"),
            thread = json.stringOrNull("grp"),
            interruption = when (json.stringOrNull("pri")) {
                "3" -> Interruption.PASSIVE
                "10" -> Interruption.TIME_SENSITIVE
                else -> null
            },
            actions = readActions(json.optJSONArray("o"), id = "i", title = "n", link = "u"),
        )
    }

    /** A native wake has neither topic nor times. Its service drops it when it expires. */
    private fun push(id: String?, tag: String?, notification: Notification): Push? {
        if (id == null || !isId(id)) return null
        val now = System.currentTimeMillis()
        return Push(id, "notifications", now, Long.MAX_VALUE, urgent = false, tag ?: id, notification = notification)
    }
}
