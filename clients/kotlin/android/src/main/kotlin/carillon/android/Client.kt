package carillon.android

import android.content.Context
import carillon.Address
import carillon.Credential
import carillon.NotRegisteredException
import carillon.Notification
import carillon.Push
import carillon.PushHandler
import carillon.Terminal
import carillon.withTimeout
import java.io.File
import java.io.IOException
import java.nio.file.Files
import java.util.concurrent.ArrayBlockingQueue
import java.util.concurrent.Executor
import java.util.concurrent.ThreadPoolExecutor
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicInteger
import java.util.concurrent.atomic.AtomicReference

private const val DELEGATE_TIMEOUT_MILLIS = 60_000
private const val WAITING_TAPS_MAX = 100

/** Connects the [Terminal] with Android. Creating it touches neither the disk nor the network. */
internal class Client(
    private val context: Context,
    icon: Int,
    private val delegate: Carillon.Delegate,
    private val background: Executor =
        ThreadPoolExecutor(0, 1, 10, TimeUnit.SECONDS, ArrayBlockingQueue(WAITING_TAPS_MAX)),
    pace: Pace = Pace(),
    open: (File, PushHandler) -> Terminal = { directory, handler -> Terminal(directory, handler) },
) : PushHandler {
    val notifier = Notifier(context, icon, pace)
    val terminal by lazy { open(File(context.noBackupFilesDir, "carillon"), this) }

    /** Exists from a logout until the next login. A logout by the backend only makes the library ask it again. */
    private val logoutMarker get() = File(context.noBackupFilesDir, "carillon-logout")
    private val logouts = AtomicInteger()
    private val lastToken = AtomicReference<String>()

    /** Whether to send even an unchanged address, which the cluster may have removed or suspended. */
    @Volatile
    var isAddressDue = false

    override fun onPush(push: Push) {
        val isHandled = redacting { delegate.onPush(push) }
        val content = push.notification
        if (isHandled || content == null) return notifier.removePlaceholder(push.tag)
        if (!notifier.show(push.id, push.tag, content)) return
        terminal.displayed(push.id)
        content.image?.let { ImageWorker.schedule(context, push.id, push.tag, it) }
    }

    override fun onRecall(id: String, tag: String) {
        notifier.remove(tag)
        redacting { delegate.onRecall(id, tag) }
    }

    override fun onPlaceholder(tag: String, text: String) {
        notifier.show(null, tag, Notification(text))
    }

    /** `register` calls `onRegistered` each time, so a repeated token must not start the worker that calls it. */
    fun onToken(token: String, isInstallation: Boolean) {
        if (lastToken.getAndSet(token) == token) return
        logging("A new address was not read") {
            if (!terminal.hasAddress(Address.Fcm(token, isInstallation))) schedule()
        }
    }

    /** Called on the main thread. */
    fun onOpened(id: String, button: Int?) = logging("A tap was not reported") {
        background.execute {
            logging("A tap was not reported") {
                if (button == null) terminal.opened(id) else terminal.opened(id, button)
                schedule()
            }
        }
    }

    fun schedule() = logging("The worker was not scheduled") { SyncWorker.schedule(context) }

    fun sync() {
        if (logoutMarker.exists()) return terminal.logout()
        terminal.setMuted(notifier.isMuted)
        try {
            if (terminal.isRegistered) return refresh()
        } catch (_: NotRegisteredException) {
            // The secret is void, and the backend decides whether there is another.
        }
        register()
    }

    fun login() {
        Files.deleteIfExists(logoutMarker.toPath())
        schedule()
    }

    fun logout() {
        logouts.incrementAndGet()
        try {
            logoutMarker.createNewFile()
        } finally {
            endSession()
        }
    }

    private fun endSession() {
        try {
            // This removal does not wait for the network, and the second catches what was being shown.
            logging("The notifications were not removed") { notifier.removeAll() }
            terminal.logout()
        } catch (failure: IOException) {
            if (terminal.isRegistered) throw failure
            warn("The cluster still has the address", failure)
        } finally {
            notifier.removeAll()
        }
    }

    /** Fetches first, so that a failure of Firebase delays no push. */
    private fun refresh() {
        terminal.fetch()
        val address = address()
        if (isAddressDue || !terminal.hasAddress(address)) terminal.updateAddress(address)
        isAddressDue = false
    }

    private fun register() {
        val logoutsBefore = logouts.get()
        // Asking for the address may replace a stored token.
        val stored = Firebase.storedTokens(context)
        val address = address()
        val json = ask { delegate.credential((listOf(address.token()) + stored).distinct()) } ?: return
        val credential = try {
            Credential.parse(json)
        } catch (invalid: IllegalArgumentException) {
            throw IOException(invalid.message)
        }

        // A credential that was requested before a logout is the previous user's. A lock around the registration's
        // fetch would deadlock with a logout in onPush.
        fun isStale() = logouts.get() != logoutsBefore || logoutMarker.exists()
        if (isStale()) return
        isAddressDue = false
        try {
            terminal.register(credential, address)
        } finally {
            if (isStale()) endSession()
        }
    }

    private fun address(): Address = ask { delegate.address() } ?: Firebase.address(context)

    private fun <T> ask(question: () -> T): T = withTimeout(DELEGATE_TIMEOUT_MILLIS) { redacting(question) }
}

private fun Address.token(): String = when (this) {
    is Address.Fcm -> token
    is Address.WebPush -> endpoint
    is Address.Webhook -> token
}
