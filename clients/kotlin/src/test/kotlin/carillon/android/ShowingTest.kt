package carillon.android

import android.app.Notification
import android.app.NotificationChannel
import android.app.NotificationManager
import android.os.Bundle
import com.google.firebase.messaging.RemoteMessage
import com.sun.net.httpserver.HttpServer
import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Assert.assertNull
import org.junit.Assert.assertTrue
import org.junit.Rule
import org.junit.Test
import java.net.InetAddress
import java.net.InetSocketAddress

private const val SIGNAL = """{"id":"7","tag":"t7","placeholder":"News"}"""

internal class ShowingTest {
    @get:Rule
    val phone = Phone()
    private var lastId = 0

    private fun show(members: String): Notification {
        phone.receive(pushJson(++lastId, members))
        return phone.shown.getValue("t$lastId")
    }

    /** Shows a push whose image has these bytes, and runs [during] before the response. */
    private fun showImage(bytes: String, during: () -> Unit = {}) {
        val server = HttpServer.create(InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0)
        server.createContext("/") { exchange ->
            during()
            exchange.sendResponseHeaders(200, 0)
            exchange.responseBody.use { it.write(bytes.toByteArray()) }
        }
        server.start()
        try {
            assertNull(show(""""image":"http://127.0.0.1:${server.address.port}/"""").fakePicture)
            phone.work("carillon/t$lastId")
        } finally {
            server.stop(0)
        }
    }

    @Test
    fun `wakes are shown without a request, and share one worker`() {
        phone.register()
        phone.inbox.requests.clear()
        for (id in listOf(7, 8, 7)) phone.receive(pushJson(id))
        assertEquals(listOf("Goal 7", "Goal 8"), phone.titles)
        assertEquals(listOf("displayed 7", "delivered 7", "displayed 8", "delivered 8"), phone.reports)
        assertTrue(phone.inbox.requests.isEmpty() && phone.isSyncScheduled)
    }

    @Test
    fun `a push replaces its placeholder silently, and an older push with an alert`() {
        phone.receive(SIGNAL)
        assertEquals(listOf("News"), phone.titles)
        phone.receive(pushJson(7))
        assertTrue(phone.shown.getValue("t7").fakeAlertsOnce)
        phone.receive(pushJson(8, tag = "t7"))
        assertFalse(phone.shown.getValue("t7").fakeAlertsOnce)
        assertEquals(listOf("Goal 8"), phone.titles)
    }

    @Test
    fun `a burst of replacements ends with the last, and new notifications do not wait`() {
        for ((weight, others) in listOf(0.3 to 0, 0.2 to 30)) {
            phone.manager.fakeWeight = weight
            val start = phone.manager.fakeMillis
            repeat(others) { show("") }
            assertEquals(start, phone.manager.fakeMillis)
            repeat(30) {
                phone.receive(pushJson(++lastId, tag = "score"))
                assertEquals("Goal $lastId", phone.shown.getValue("score").fakeTitle)
            }
            assertTrue(phone.manager.fakeMillis - start < 10_000)
        }
    }

    @Test
    fun `every test wake alerts`() {
        repeat(2) { phone.receive(pushJson(0)) }
        assertFalse(phone.shown.getValue("t0").fakeAlertsOnce)
    }

    @Test
    fun `the signal of a silent push and a malformed wake only start the worker`() {
        phone.receive(SIGNAL, RemoteMessage.PRIORITY_NORMAL)
        phone.receive("{")
        assertTrue(phone.shown.isEmpty() && phone.isSyncScheduled)
    }

    @Test
    fun `a push that the app handles loses its placeholder, and one that it fails on stays pending`() {
        phone.handle = { it.id == "7" || error("broken") }
        for (text in listOf(SIGNAL, pushJson(7), pushJson(8))) phone.receive(text)
        assertTrue(phone.shown.isEmpty())
        assertEquals(listOf("delivered 7"), phone.reports)
    }

    @Test
    fun `a native notification is shown once in the foreground, and other messages go to the app`() {
        val others = mutableListOf<RemoteMessage>()
        val service = object : PushService() {
            override fun onOtherMessage(message: RemoteMessage) {
                others += message
            }
        }
        for (key in listOf("carillon_id", "carillon_id", "chat")) {
            val message = RemoteMessage().apply { fakeData = mapOf(key to "7") }
            service.onMessageReceived(message.apply { fakeNotification = RemoteMessage.Notification() })
        }
        val shown = phone.shown.getValue("t7").run { listOf(fakeTitle, fakeText, number, channelId, fakeAlertsOnce) }
        assertEquals(listOf("Native", "Text", 3, "carillon-urgent", false), shown)
        assertEquals(1, others.size)
    }

    @Test
    fun `what the user has blocked is delivered but not displayed`() {
        phone.manager.createNotificationChannel(NotificationChannel("off", "", NotificationManager.IMPORTANCE_NONE))
        phone.manager.createNotificationChannel(NotificationChannel("ads", "", 3).apply { setGroup("blocked") })
        phone.receive(pushJson(1, """"channel":"off""""))
        phone.receive(pushJson(2, """"channel":"ads""""))
        phone.manager.fakeIsEnabled = false
        phone.receive(pushJson(3))
        assertEquals(listOf("delivered 1", "delivered 2", "delivered 3"), phone.reports)
    }

    @Test
    fun `the app's channel wins, and otherwise interruption and sound select one`() {
        phone.manager.createNotificationChannel(NotificationChannel("calls", "", NotificationManager.IMPORTANCE_HIGH))
        val expected = mapOf(
            """"channel":"calls","sound":"bell"""" to "calls",
            """"channel":"unknown","sound":"unknown"""" to "carillon",
            """"interruption":"passive"""" to "carillon-quiet",
            """"interruption":"critical"""" to "carillon-urgent",
            """"sound":"bell.caf"""" to "carillon.bell",
        )
        assertEquals(expected, expected.mapValues { show(it.key).channelId })
        val sound = phone.manager.getNotificationChannel("carillon.bell")?.sound
        assertEquals("android.resource://example.shop/raw/bell", "$sound")

        val settings = Bundle()
        settings.putString("com.google.firebase.messaging.default_notification_channel_id", "calls")
        phone.app.packageManager.fakeInfo.metaData = settings
        assertEquals("calls", show("").channelId)
    }

    @Test
    fun `a push without sound leaves the alert to a summary that makes none`() {
        assertEquals(Notification.GROUP_ALERT_SUMMARY, show(""""sound":"none","thread":"a"""").groupAlertBehavior)
        val summary = phone.shown.values.single { it.fakeIsSummary }
        assertEquals("a" to Notification.GROUP_ALERT_CHILDREN, summary.group to summary.groupAlertBehavior)
    }

    @Test
    fun `a recall removes the notification, and the summary with the last of its thread`() {
        phone.register()
        repeat(2) { show(""""thread":"a"""") }
        phone.sync(KNOWN, """{"pushes":[],"recalled":["1"]}""")
        assertEquals(setOf("t2", "carillon-thread/a"), phone.shown.keys)
        phone.sync("""{"pushes":[],"recalled":["2"]}""")
        assertTrue(phone.shown.isEmpty())
    }

    @Test
    fun `the oldest pushes make room, and the app's own notifications stay`() {
        phone.manager.notify("own", 1, Notification())
        repeat(2 * SHOWN_MAX) { show(""""thread":"$it"""") }
        assertTrue(phone.shown.size <= SHOWN_MAX + 1 && "own" in phone.shown && "t1" !in phone.shown)
        assertEquals(phone.titles.size, phone.shown.values.count { it.fakeIsSummary })
    }

    @Test
    fun `an image is scaled down and added without another alert`() {
        showImage("8000")
        assertEquals(1000 to true, phone.shown.getValue("t1").run { fakePicture.fakeSide to fakeAlertsOnce })
    }

    @Test
    fun `an image does not bring back a dismissed notification`() {
        showImage("100") { phone.manager.cancelAll() }
        assertTrue(phone.shown.isEmpty())
    }

    @Test
    fun `a malformed, huge or local image leaves the text`() {
        showImage("<html>")
        showImage("100".padEnd(IMAGE_BYTES_MAX + 1))
        show(""""image":"${phone.newFile().apply { writeText("100") }.toURI()}"""")
        phone.work("carillon/t3")
        assertEquals(listOf(null, null, null), phone.shown.values.map { it.fakePicture })
    }
}
