package carillon

import org.json.JSONArray
import org.json.JSONException
import org.json.JSONObject
import java.util.Base64

/** Returns null for malformed input. The exception is dropped because it quotes the input, which may be secret. */
internal fun <T> parseOrNull(text: String, read: (JSONObject) -> T): T? = try {
    read(JSONObject(text))
} catch (_: JSONException) {
    null
} catch (_: IllegalArgumentException) {
    null
}

/** Unlike `optString`, this does not turn other values into text. */
internal fun JSONObject.stringOrNull(name: String): String? = opt(name) as? String

internal fun JSONObject.toStringMap(): Map<String, String> = names()?.strings().orEmpty().associateWith(::optString)

internal fun JSONArray.strings(): List<String> = List(length()) { getString(it) }

internal fun JSONArray.objects(): List<JSONObject> = List(length()) { getJSONObject(it) }

internal fun ByteArray.toBase64Url(): String = Base64.getUrlEncoder().withoutPadding().encodeToString(this)

internal fun String.fromBase64Url(): ByteArray = Base64.getUrlDecoder().decode(this)
