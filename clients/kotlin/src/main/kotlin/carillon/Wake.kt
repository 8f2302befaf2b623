package carillon

import java.util.Base64

/** What a push service delivers. The parsers return null for a malformed wake. */
internal sealed interface Wake {
    class Content(val push: Push) : Wake

    class Signal(val id: String, val tag: String, val placeholder: String) : Wake

    companion object {
        private const val FCM_KEY = "carillon"

        fun parse(text: String): Wake? = parseOrNull(text) {
            when {
                it.has(Native.ID_KEY) -> Native.fromWebPush(it)?.let(::Content)
                it.has("web_push") -> Content(readPush(it.getJSONObject("notification").getJSONObject("data")))
                it.has("topic") -> Content(readPush(it))
                else -> Signal(checkedId(it.getString("id")), it.getString("tag"), it.getString("placeholder"))
            }
        }

        private fun decrypt(body: ByteArray, keys: Keys?): Wake? =
            keys?.decrypt(body)?.let { parse(it.decodeToString()) }

        fun fromWebPush(body: ByteArray, decrypted: Boolean, keys: Keys?): Wake? =
            if (decrypted) parse(body.decodeToString()) else decrypt(body, keys)

        fun isOurs(data: Map<String, String>): Boolean = FCM_KEY in data || Native.fromOneSignal(data) != null

        fun fromFcm(data: Map<String, String>, keys: Keys?): Wake? {
            val readable = data[FCM_KEY] ?: return Native.fromOneSignal(data)?.let(::Content)
            val sealed = try {
                data["carillon_sealed"]?.let { Base64.getDecoder().decode(it) }
            } catch (_: IllegalArgumentException) {
                null
            }
            return sealed?.let { decrypt(it, keys) } ?: parse(readable)
        }
    }
}
