package carillon

import org.json.JSONArray
import org.json.JSONObject

internal const val BUTTONS_MAX = 3

/** What to show. All of it is plain text. */
public data class Notification @JvmOverloads constructor(
    val title: String,
    val body: String? = null,
    val link: String? = null,
    val image: String? = null,
    val data: Map<String, String> = emptyMap(),
    /** The number on the app's icon; 0 removes it. */
    val badge: Int? = null,
    /** The name of a sound file in the app, or `none`. */
    val sound: String? = null,
    /** The id of an Android notification channel. */
    val channel: String? = null,
    /** Notifications with one thread are shown as a group. */
    val thread: String? = null,
    val interruption: Interruption? = null,
    val actions: List<Action> = emptyList(),
) {
    /** A button, which opens its own [link] instead of the notification's. */
    public data class Action(val id: String, val title: String, val link: String? = null)

    public enum class Interruption(internal val text: String) {
        PASSIVE("passive"),
        ACTIVE("active"),
        TIME_SENSITIVE("time-sensitive"),
        CRITICAL("critical"),
    }
}

/** A sender can give any object this content type, and that must not block the inbox. */
internal fun readNotification(json: JSONObject): Notification = Notification(
    title = json.stringOrNull("title").orEmpty(),
    body = json.stringOrNull("body"),
    link = json.stringOrNull("link"),
    image = json.stringOrNull("image"),
    data = json.optJSONObject("data")?.toStringMap().orEmpty(),
    badge = (json.opt("badge") as? Int)?.takeIf { it >= 0 },
    sound = json.stringOrNull("sound"),
    channel = json.stringOrNull("channel"),
    thread = json.stringOrNull("thread"),
    interruption = Notification.Interruption.entries.find { it.text == json.stringOrNull("interruption") },
    actions = readActions(json.optJSONArray("actions"), id = "id", title = "title", link = "link"),
)

/** Stops at a malformed button, because reports name a button by its position. */
internal fun readActions(array: JSONArray?, id: String, title: String, link: String): List<Notification.Action> =
    buildList {
        for (index in 0..<BUTTONS_MAX) {
            val json = array?.optJSONObject(index) ?: break
            val name = json.stringOrNull(id) ?: break
            add(Notification.Action(name, json.stringOrNull(title) ?: break, json.stringOrNull(link)))
        }
    }
