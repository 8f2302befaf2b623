package carillon.android

import android.app.Activity
import android.os.Build
import android.os.Bundle
import android.util.Log
import androidx.work.ListenableWorker.Result
import androidx.work.WorkManager
import carillon.Response
import carillon.withTimeout
import com.google.android.gms.tasks.Task
import com.google.firebase.messaging.FirebaseMessaging
import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Assert.assertTrue
import org.junit.Rule
import org.junit.Test
import java.io.IOException
import java.util.concurrent.ExecutionException
import javax.net.ssl.SSLHandshakeException

internal class SyncTest {
    @get:Rule
    val phone = Phone()

    private fun useInstallationIds() {
        val settings = Bundle().apply { putBoolean("firebase_messaging_installation_id_enabled", true) }
        phone.app.packageManager.fakeInfo.metaData = settings
        FirebaseMessaging.fakeToken = null
        FirebaseMessaging.fakeRegistration = Task {
            phone.service.onRegistered("installation")
            null
        }
    }

    private fun assertLogged(text: String) = assertTrue("${Log.fakeLines}", Log.fakeLines.any { text in it })

    @Test
    fun `the manifest's flag selects the installation id`() {
        useInstallationIds()
        phone.register()
        assertEquals(listOf("installation", true), listOf("token", "installation").map(phone.sentAddresses[0]::get))
    }

    @Test
    fun `onRegistered does not restart the worker for ever`() {
        useInstallationIds()
        phone.answer = { null }
        phone.sync()
        assertEquals(Result.success(), phone.work())
        assertFalse(phone.isSyncScheduled)
    }

    @Test
    fun `the backend gets the token, and the one that OneSignal's SDK had`() {
        phone.app.fakePreferences += mapOf(
            "|T|1|*" to """{"token":"token"}""",
            "T05F+MQ|T|1|*" to """{"token":"imported"}""",
            "broken|T|1|*" to "{",
            "|S|cre" to 7,
        )
        phone.register()
        assertEquals(listOf(listOf("token", "imported")), phone.asked)
    }

    @Test
    fun `a new token is sent without a credential, and an unchanged one is not`() {
        phone.register()
        assertEquals(Result.success(), phone.sync(EMPTY_PAGE))
        FirebaseMessaging.fakeToken = Task { "new" }
        @Suppress("DEPRECATION")
        phone.service.onNewToken("new")
        phone.respond(EMPTY_PAGE, "{}", EMPTY_PAGE)
        assertEquals(Result.success(), phone.work())
        assertEquals(listOf("token", "new"), phone.sentAddresses.map { it.get("token") })
        assertEquals(1, phone.asked.size)
    }

    @Test
    fun `a failure of Firebase is logged, and delays no push`() {
        phone.register()
        FirebaseMessaging.fakeToken = Task { throw ExecutionException(IOException("SERVICE_NOT_AVAILABLE")) }
        assertEquals(Result.retry(), phone.sync("""{"pushes":[${pushJson(7)}],"recalled":[]}""", KNOWN))
        assertEquals(listOf("Goal 7"), phone.titles)
        assertLogged("SERVICE_NOT_AVAILABLE")
    }

    @Test
    fun `a void secret is replaced with a new credential`() {
        phone.register()
        phone.inbox.responses += Response(401, """{"error":"void"}""")
        phone.register()
        assertEquals(2, phone.asked.size)
    }

    @Test
    fun `an untrusted certificate is named, and the retries end`() {
        phone.inbox.onSend = { throw SSLHandshakeException("no trust anchor") }
        assertEquals(Result.retry(), phone.sync(attempts = RETRIES_MAX - 1))
        assertEquals(Result.failure(), phone.sync(attempts = RETRIES_MAX))
        assertLogged("trust the inbox's certificate")
    }

    @Test
    fun `a refusal is logged and not retried`() {
        phone.inbox.responses += Response(403, """{"error":"the app has no push service"}""")
        assertEquals(Result.failure(), phone.sync())
        assertLogged("no push service")
    }

    @Test
    fun `neither the app's exceptions nor a malformed credential are quoted`() {
        for (answer in listOf({ throw IOException("hunter2", Exception("hunter2")) }, { """{"token":"hunter2""" })) {
            phone.answer = answer
            assertEquals(Result.retry(), phone.sync())
        }
        assertEquals(2, Log.fakeLines.count { "hunter2" !in it })
    }

    @Test
    fun `the answer to the request for the permission reaches the cluster`() {
        val activities = Activities(Carillon.client)
        phone.manager.fakeIsEnabled = false
        activities.onActivityStarted(Activity())
        activities.onActivityResumed(Activity())
        phone.register()
        activities.onActivityResumed(Activity())
        assertFalse(phone.isSyncScheduled)

        phone.manager.fakeIsEnabled = true
        activities.onActivityResumed(Activity())
        phone.respond(EMPTY_PAGE, "{}")
        assertEquals(Result.success(), phone.work())
        assertEquals(listOf(true, false), phone.sentAddresses.map { it.optBoolean("muted") })
    }

    @Test
    fun `each return to the front fetches, and the first also repeats the address`() {
        phone.register()
        val activities = Activities(Carillon.client)
        phone.respond(EMPTY_PAGE, "{}", EMPTY_PAGE, EMPTY_PAGE)
        repeat(2) {
            activities.onActivityStarted(Activity())
            activities.onActivityResumed(Activity())
            assertEquals(Result.success(), phone.work())
            activities.onActivityStopped(Activity())
        }
        assertEquals(2, phone.sentAddresses.size)
    }

    @Test
    fun `the permission is requested from Android 13, and work is expedited from 12`() {
        val results = listOf(30, 31, 33).map { level ->
            Build.VERSION.SDK_INT = level
            val activity = Activity()
            activity.getSystemService(phone.manager.javaClass)?.fakeIsEnabled = false
            Carillon.requestPermission(activity)
            Carillon.sync()
            activity.fakeRequested.size to WorkManager.fakeQueue.getValue("carillon").fakeIsExpedited
        }
        assertEquals(listOf(0 to false, 0 to true, 1 to true), results)
    }

    @Test
    fun `a logout while offline removes the notifications, and lasts until the next login`() {
        phone.register()
        phone.receive(pushJson(7))
        Carillon.logout()
        phone.restart()
        phone.receive(pushJson(8))
        assertEquals(Result.success(), phone.work())
        assertTrue(phone.shown.isEmpty())
        assertEquals(1, phone.asked.size)

        Carillon.login()
        phone.respond(SECRET, KNOWN, EMPTY_PAGE)
        assertEquals(Result.success(), phone.work())
        assertTrue(Carillon.terminal.isRegistered)
    }

    @Test
    fun `a logout removes the notifications before it waits for the network`() {
        phone.register()
        phone.receive(pushJson(7))
        val shown = mutableListOf<Int>()
        phone.inbox.onSend = { shown += phone.shown.size }
        Carillon.logout()
        assertEquals(listOf(0), shown)
    }

    @Test
    fun `a credential that was requested before a logout is not used`() {
        phone.answer = {
            Carillon.logout()
            Carillon.login()
            CREDENTIAL
        }
        phone.sync()
        assertTrue(phone.inbox.requests.isEmpty() && phone.isSyncScheduled)
    }

    @Test
    fun `a logout does not wait for the first fetch, whose pushes are then not shown`() {
        phone.inbox.onSend = { if (phone.inbox.requests.last().method == "GET") withTimeout(30_000, Carillon::logout) }
        phone.sync(SECRET, "{}", """{"pushes":[${pushJson(7)}],"recalled":[]}""")
        assertEquals(listOf("PUT", "GET", "DELETE"), phone.inbox.requests.map { it.method })
        assertTrue(phone.shown.isEmpty() && !Carillon.terminal.isRegistered)
    }
}
