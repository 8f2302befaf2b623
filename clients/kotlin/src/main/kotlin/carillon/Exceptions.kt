package carillon

import java.io.IOException

/** The terminal has no valid inbox secret or credential. Call [Terminal.register] with a new credential. */
public class NotRegisteredException internal constructor(message: String) : IOException(message)

/** A node refused the request with this HTTP [status]. Repeating it does not help. */
public class RefusedException internal constructor(
    public val status: Int,
    message: String,
    private val reason: String = "",
) : IOException(message) {
    internal fun isAbout(field: String): Boolean = reason.startsWith("$field:")
}
