package carillon.android

import android.app.Application
import android.app.NotificationManager
import android.os.Build
import android.util.Log
import androidx.work.ListenableWorker
import androidx.work.WorkManager
import androidx.work.Worker
import androidx.work.WorkerParameters
import carillon.Failover
import carillon.FakeTransport
import carillon.Push
import carillon.Response
import carillon.Store
import carillon.Terminal
import com.google.android.gms.tasks.Task
import com.google.firebase.messaging.FirebaseMessaging
import com.google.firebase.messaging.RemoteMessage
import org.json.JSONObject
import org.junit.rules.TemporaryFolder
import java.io.File

internal const val CREDENTIAL = """{"terminal":"phone","username":"shop","token":"t","listeners":["wss://node"]}"""
internal const val SECRET = """{"secret":"secret"}"""
internal const val EMPTY_PAGE = """{"pushes":[],"recalled":[]}"""
internal const val KNOWN = """{"known":1}"""

internal fun pushJson(id: Int, members: String = "", tag: String = "t$id"): String =
    """{"id":"$id","topic":"n","time":1,"expires":9e12,"urgent":false,"tag":"$tag",
        "notification":{"title":"Goal $id"${if (members.isEmpty()) "" else ",$members"}}}"""

/** An app with the library, on the stubs and with a scripted inbox. */
internal class Phone :
    TemporaryFolder(),
    Carillon.Delegate {
    val app = Application()
    val manager = checkNotNull(app.getSystemService(NotificationManager::class.java))
    val inbox = FakeTransport()
    val service = PushService()
    val asked = mutableListOf<List<String>>()
    var answer: () -> String? = { CREDENTIAL }
    var handle: (Push) -> Boolean = { false }
    private lateinit var store: Store

    val shown get() = manager.activeNotifications.associate { it.tag to it.notification }
    val titles get() = shown.values.mapNotNull { it.fakeTitle }
    val reports get() = store.state.reports.map { "${it.kind.name.lowercase()} ${it.text}" }
    val isSyncScheduled get() = "carillon" in WorkManager.fakeQueue
    val sentAddresses get() = inbox.requests.filter {
        it.method == "PUT"
    }.map { JSONObject("${it.body}").getJSONObject("fcm") }

    override fun credential(tokens: List<String>): String? {
        asked += tokens
        return answer()
    }

    override fun onPush(push: Push) = handle(push)

    override fun before() {
        super.before()
        Build.VERSION.SDK_INT = 37
        Log.fakeLines.clear()
        WorkManager.fakeQueue.clear()
        FirebaseMessaging.fakeToken = Task { "token" }
        app.fakeDirectory = root
        start()
    }

    override fun after() {
        store.close()
        Carillon.started = null
        super.after()
    }

    fun restart() {
        store.close()
        start()
    }

    fun respond(vararg bodies: String) = bodies.forEach { inbox.responses += Response(200, it) }

    fun receive(text: String, priority: Int = RemoteMessage.PRIORITY_HIGH) = service.onMessageReceived(
        RemoteMessage().apply {
            fakeData = mapOf("carillon" to text)
            fakePriority = priority
        },
    )

    /** Runs the scheduled work of this name, as WorkManager does. */
    fun work(name: String = "carillon", attempts: Int = 0): ListenableWorker.Result {
        val request = checkNotNull(WorkManager.fakeQueue.remove(name))
        val parameters = WorkerParameters().apply {
            fakeInput = request.fakeInput
            fakeAttempts = attempts
        }
        return (request.fakeWorker.constructors.single().newInstance(app, parameters) as Worker).doWork()
    }

    fun sync(vararg responses: String, attempts: Int = 0): ListenableWorker.Result {
        respond(*responses)
        Carillon.sync()
        return work(attempts = attempts)
    }

    fun register() = check(sync(SECRET, EMPTY_PAGE) == ListenableWorker.Result.success())

    private fun start() {
        store = Store(File(root, "carillon"))
        val pace = Pace({ manager.fakeMillis }, { manager.fakeMillis += it })
        Carillon.started = Client(app, 1, this, Runnable::run, pace) { _, handler ->
            Terminal(store, handler, Failover(inbox, 10_000))
        }
    }
}
