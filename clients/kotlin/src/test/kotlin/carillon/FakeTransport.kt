package carillon

import java.io.IOException

/** Gives the queued responses, and is offline without any. */
internal class FakeTransport : Transport {
    val responses = mutableListOf<Response>()
    val urls = mutableListOf<String>()
    val requests = mutableListOf<Request>()
    var isSilent = false
    var onSend: () -> Unit = {}
    private var now = 0L

    override fun send(url: String, request: Request, timeoutMillis: Int): Response {
        urls += url
        requests += request
        onSend()
        if (isSilent) sleep(timeoutMillis.toLong())
        return responses.removeFirstOrNull() ?: throw IOException("offline")
    }

    override fun nowMillis() = now

    override fun sleep(millis: Long) {
        now += millis
    }
}
