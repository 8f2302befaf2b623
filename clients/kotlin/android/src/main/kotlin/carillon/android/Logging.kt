package carillon.android

import android.util.Log
import java.io.IOException

/** Only the library's own IOExceptions are known to quote no secret. */
internal fun warn(what: String, failure: Exception) {
    Log.w("Carillon", what, failure as? IOException ?: failure.redacted())
}

/** For code that Android calls, where an exception would end the app. */
internal inline fun logging(what: String, action: () -> Unit) {
    try {
        action()
    } catch (failure: Exception) {
        warn(what, failure)
    }
}

/** For the app's code and the sender's URLs. */
internal inline fun <T> redacting(action: () -> T): T = try {
    action()
} catch (failure: Exception) {
    throw failure.redacted()
}

/** Keeps the type's name and the stack, but neither the message nor the cause. */
internal fun Exception.redacted(): IOException = IOException(javaClass.name).also { it.stackTrace = stackTrace }
