package carillon

import org.json.JSONObject
import org.junit.After
import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Assert.assertNotEquals
import org.junit.Assert.assertThrows
import org.junit.Assert.assertTrue
import org.junit.Before
import org.junit.Rule
import org.junit.Test
import org.junit.rules.TemporaryFolder
import java.io.IOException
import java.util.concurrent.FutureTask
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread

private const val CONFIRMED = """{"known":1}"""
private const val SIGNAL = """{"id":"7","tag":"t7","placeholder":"News"}"""

/** `envelope(7)`, encrypted for [RFC_KEYS] by the npm package http_ece, with 5 bytes of padding. */
private const val SEALED =
    "zsEJsVk57Rh5/WfGV1zDawAAEABBBEWrTHaku4r+m9ez9NNR7p6vuIz47BZUpK8FQxkKbmcYMSjr/AQgWCycinPAV1TicPzRREey" +
        "dtENgdO5kcn+L33Kf7DglfWDteUq6/BQEKBIM7wo4sCAYkiuu1qMtofdS92Y/wJKWOTqnsal3STqal4YfNFy+t/s5Q/7DvnFo3p2" +
        "BrfDaBIk/28X6tEqZYnUwmw9wUyINzElgXk2WC/9vELOAZfm9/U/D4iePA7PwHpdaAlpUC3Y2LmVQ8ClBW4R1c960ieuDxjeSSc="

private fun metadata(id: Int) = JSONObject("""{"id":"$id","time":1,"expires":9e12,"urgent":false,"tag":"t$id"}""")

private fun envelope(id: Int) = metadata(id).put("topic", "news").put("notification", JSONObject().put("title", "Goal"))

/** Covers what the suite cannot reach through a driver. */
class TerminalTest : PushHandler {
    @get:Rule
    val folder = TemporaryFolder()
    private val transport = FakeTransport()
    private val store by lazy { Store(folder.root) }
    private val terminal by lazy { Terminal(store, this, Failover(transport, 10_000)) }
    private val shown = mutableListOf<String>()
    private var afterPush: () -> Unit = {}

    override fun onPush(push: Push) {
        shown += "${push.id} ${push.notification?.title}"
        afterPush()
    }

    override fun onRecall(id: String, tag: String) {
        shown += "removed $tag"
    }

    override fun onPlaceholder(tag: String, text: String) {
        shown += text
    }

    @Before
    fun logIn() = store.update { State("shop/phone", Registration(listOf("node"), "secret", RFC_KEYS)) }

    @After
    fun close() = terminal.close()

    private fun respond(vararg bodies: String) = bodies.forEach { transport.responses += Response(200, it) }

    private fun page(vararg pushes: JSONObject) = """{"pushes":${pushes.toList()},"recalled":[]}"""

    private fun wakeOffline(vararg data: Pair<String, String>) {
        assertThrows(IOException::class.java) { terminal.onFcmMessage(data.toMap()) }
    }

    private fun receiveOverMqtt(metadata: JSONObject): Boolean {
        val type = "application/vnd.carillon.notification+json"
        return terminal.onMqttMessage("$metadata", "news", type, """{"title":"Live"}""".toByteArray())
    }

    private fun sentFcmAddress() = JSONObject(transport.requests.first().body.orEmpty()).getJSONObject("fcm")

    @Test
    fun `sealed and plain FCM messages are shown while offline`() {
        wakeOffline("carillon" to SIGNAL, "carillon_sealed" to SEALED)
        wakeOffline("carillon" to "${envelope(8)}")
        assertEquals(listOf("7 Goal", "8 Goal"), shown)
    }

    @Test
    fun `an FCM message that cannot be decrypted acts as a signal`() {
        wakeOffline("carillon" to SIGNAL, "carillon_sealed" to "not base64")
        wakeOffline("carillon" to SIGNAL, "carillon_sealed" to SEALED.drop(4))
        assertEquals(listOf("News", "News"), shown)
    }

    @Test
    fun `messages of other senders are left to the app`() {
        assertFalse(terminal.onFcmMessage(mapOf("chat" to "hello")))
        for (metadata in listOf(null, "", "{}")) assertFalse(terminal.onMqttMessage(metadata, "t", null, ByteArray(0)))
        assertTrue(shown.isEmpty() && transport.requests.isEmpty())
    }

    @Test
    fun `a push from the app's MQTT client is not shown again by a wake`() {
        assertTrue(receiveOverMqtt(metadata(7)))
        wakeOffline("carillon" to "${envelope(7)}")
        assertEquals(listOf("7 Live"), shown)
    }

    @Test
    fun `a push over MQTT after a logout is refused, and left for the next registration`() {
        respond("{}")
        terminal.logout()
        assertThrows(NotRegisteredException::class.java) { receiveOverMqtt(metadata(7)) }
        assertTrue(shown.isEmpty() && store.state.reports.isEmpty())

        respond("""{"secret":"next"}""", page(envelope(7)), CONFIRMED)
        terminal.register(Credential("phone", "shop", "token", listOf("ws://localhost/mqtt")), Address.Fcm("token"))
        assertEquals(listOf("7 Goal"), shown)
    }

    @Test
    fun `a push over MQTT does not replace a newer one with its tag`() {
        wakeOffline("carillon" to "${envelope(8)}")
        for (id in listOf(7, 9)) assertTrue(receiveOverMqtt(metadata(id).put("tag", "t8")))
        assertEquals(listOf("8 Goal", "9 Live"), shown)
    }

    @Test
    fun `a wake that the connector has decrypted is shown`() {
        respond(CONFIRMED, page())
        terminal.onWebPush("${envelope(7)}".toByteArray(), decrypted = true)
        assertEquals(listOf("7 Goal"), shown)
    }

    @Test
    fun `a logout stops a fetch that is under way`() {
        respond(page(envelope(1), envelope(2)), "{}")
        transport.responses += Response(401, """{"error":"void"}""")
        afterPush = terminal::logout
        assertThrows(NotRegisteredException::class.java) { terminal.fetch() }
        assertEquals(listOf("1 Goal"), shown)
        assertFalse(terminal.isRegistered)
    }

    @Test
    fun `a captive portal does not confirm reports`() {
        terminal.opened("7")
        respond("<html>", page())
        assertThrows(IOException::class.java) { terminal.fetch() }
        assertEquals(listOf(Report(Report.Kind.OPENED, "7")), store.state.reports)
    }

    @Test
    fun `only the inbox's own 401 ends the registration`() {
        transport.responses += listOf(Response(401, "<html>"), Response(401, """{"error":"void"}"""))
        assertThrows(IOException::class.java) { terminal.fetch() }
        assertTrue(terminal.isRegistered)
        assertThrows(NotRegisteredException::class.java) { terminal.fetch() }
        assertFalse(terminal.isRegistered)
    }

    @Test
    fun `reports are sent even if the fetch fails`() {
        terminal.opened("7")
        respond(CONFIRMED)
        assertThrows(IOException::class.java) { terminal.fetch() }
        assertTrue(store.state.reports.isEmpty())
    }

    @Test
    fun `a placeholder is removed unless the next fetch replaces it`() {
        wakeOffline("carillon" to SIGNAL)
        wakeOffline("carillon" to SIGNAL.replace('7', '8'))
        respond(page(envelope(7)), CONFIRMED, page())
        repeat(2) { terminal.fetch() }
        assertEquals(listOf("News", "News", "7 Goal", "removed t8"), shown)
    }

    @Test
    fun `an expired wake is not shown`() {
        wakeOffline("carillon" to "${envelope(7).put("expires", 2)}")
        assertTrue(shown.isEmpty())
    }

    @Test
    fun `a push that is overtaken during a fetch is shown only if it stays pending`() {
        val older = envelope(7).put("tag", "t8")
        respond(page(envelope(8), older), CONFIRMED, page(older), CONFIRMED)
        terminal.fetch()
        assertEquals(listOf("8 Goal"), shown)
        terminal.fetch()
        assertEquals(listOf("8 Goal", "7 Goal"), shown)
    }

    @Test
    fun `an invalid id is not queued`() {
        for (id in listOf("", "-1", "1,2", "9".repeat(20))) {
            assertThrows(IllegalArgumentException::class.java) { terminal.opened(id) }
        }
    }

    @Test
    fun `a new FCM token keeps the secret and the keys`() {
        respond("{}", page())
        terminal.updateAddress(Address.Fcm("new"))
        assertEquals("secret", transport.requests.first().token)
        assertEquals("new", sentFcmAddress().getString("token"))
        assertEquals(RFC_KEYS.subscription.auth, sentFcmAddress().getJSONObject("keys").getString("auth"))
    }

    @Test
    fun `another terminal inherits neither keys nor reports`() {
        terminal.opened("7")
        respond("""{"secret":"other"}""", page())
        terminal.register(Credential("tablet", "shop", "token", listOf("ws://localhost/mqtt")), Address.Fcm("token"))
        assertNotEquals(RFC_KEYS.subscription.auth, sentFcmAddress().getJSONObject("keys").getString("auth"))
        assertTrue(store.state.reports.isEmpty())
    }

    @Test
    fun `a wake is shown while a fetch waits for the network`() {
        transport.onSend = {
            val wake = FutureTask { terminal.showFcmMessage(mapOf("carillon" to SIGNAL, "carillon_sealed" to SEALED)) }
            thread(block = wake::run)
            assertTrue(wake.get(30, TimeUnit.SECONDS))
        }
        assertThrows(IOException::class.java) { terminal.fetch() }
        assertEquals(listOf("7 Goal"), shown)
        assertEquals(1, transport.requests.size)
    }

    @Test
    fun `showing a signal shows its placeholder unless the caller declines`() {
        terminal.showFcmMessage(mapOf("carillon" to SIGNAL), placeholder = false)
        assertTrue(shown.isEmpty())
        terminal.showWebPush(SIGNAL.toByteArray(), decrypted = true)
        assertEquals(listOf("News"), shown)
        assertTrue(transport.requests.isEmpty())
    }

    @Test
    fun `a recall push on a later page makes the fetch ask for recalls again`() {
        val recall = metadata(9).put("topic", "notifications/recall").put("content_type", RECALL_TYPE)
        respond("${JSONObject(page(envelope(7))).put("next", "0-7")}", CONFIRMED, page(recall), CONFIRMED)
        respond("""{"pushes":[],"recalled":["7"]}""")
        terminal.fetch()
        assertEquals(listOf("7 Goal", "removed t7"), shown)
        assertEquals("/inbox?shown=7", transport.requests.last().path)
    }

    @Test
    fun `a change of the permission is sent once, also after a failure`() {
        respond("{}", page(), page())
        terminal.updateAddress(Address.Webhook("huawei", "token"))
        terminal.setMuted(true)
        assertThrows(IOException::class.java) { terminal.fetch() }
        respond(page(), "{}", page())
        repeat(2) { terminal.fetch() }
        val sent = transport.requests.mapNotNull { it.body }.map { JSONObject(it).getJSONObject("webhook") }
        assertEquals(listOf(null, true, true), sent.map { it.opt("muted") })
        assertTrue(sent.all { it.getString("channel") == "huawei" && it.getString("token") == "token" })
        assertTrue(terminal.hasAddress(Address.Webhook("huawei", "token")))
    }

    @Test
    fun `a button that no notification can have is not queued`() {
        for (button in listOf(0, 4)) assertThrows(IllegalArgumentException::class.java) { terminal.opened("7", button) }
    }

    @Test
    fun `an unknown zone is left out if it is the device's, and is an error if the app chose it`() {
        val refusal = Response(400, """{"error":"time_zone: unknown"}""")
        transport.responses += refusal
        respond("{}")
        terminal.setProfile(language = "de")
        assertEquals("""{"language":"de"}""", transport.requests.last().body.toString())

        transport.responses += refusal
        assertThrows(RefusedException::class.java) { terminal.setProfile("de", "Europe/Nowhere") }
    }
}
