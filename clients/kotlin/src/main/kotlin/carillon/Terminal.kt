package carillon

import java.io.Closeable
import java.io.File
import java.io.IOException
import java.util.Locale
import java.util.TimeZone

/**
 * Receives the pushes of one installation, each once.
 *
 * Methods are thread-safe and block, so keep them off the main thread. They throw [IOException] if the network or the
 * disk fails, and pass on what the handler throws. Nothing is lost then, and a later [fetch] does the rest.
 */
public class Terminal internal constructor(
    private val store: Store,
    private val handler: PushHandler,
    private val failover: Failover,
) : Closeable {
    /**
     * @param directory holds secrets, so it must be private to the app and excluded from backups.
     * @param timeoutMillis how long a fetch, or a change of the address, may use the network.
     */
    @JvmOverloads
    @Throws(IOException::class)
    public constructor(directory: File, handler: PushHandler, timeoutMillis: Int = 10_000) :
        this(Store(directory), handler, Failover(Http, timeoutMillis))

    /** Held from the check for a duplicate until the id is stored. Taken before [registering]. */
    private val handling = Any()

    /** Each registration voids the previous secret, so they must be stored in the order of their requests. */
    private val registering = Any()

    /** False before [register], after [logout], and once a node has refused the inbox secret. */
    public val isRegistered: Boolean get() = store.state.registration != null

    /** Returns the app's Web Push key, which some UnifiedPush distributors need, or null if it has none. */
    @Throws(IOException::class)
    public fun vapidPublicKey(credential: Credential): String? = inbox(credential).vapidPublicKey()

    /** Registers the address, stores a new inbox secret, and fetches. The credential is not stored. */
    @Throws(IOException::class)
    public fun register(credential: Credential, address: Address) {
        synchronized(registering) {
            val owner = "${credential.username}/${credential.terminal}"
            val keys = store.state.ownedBy(owner).registration?.keys ?: Keys.generate()
            val encoded = address.encode(keys.subscription, store.state.muted)
            val registration = Registration(credential.inboxUrls, inbox(credential).register(encoded.toJson()), keys)
            store.update { it.ownedBy(owner).copy(registration = registration, address = encoded) }
        }
        // No wake comes for what was pushed while the terminal had no address.
        fetch()
    }

    /** Replaces the address without a credential, and fetches. */
    @Throws(IOException::class)
    public fun updateAddress(address: Address) {
        synchronized(registering) {
            withRegistration { sendAddress(it, address.encode(it.keys.subscription, store.state.muted)) }
        }
        fetch()
    }

    /** Returns whether this is the registered address. */
    public fun hasAddress(address: Address): Boolean {
        val state = store.state
        val keys = state.registration?.keys ?: return false
        return state.address?.let { it == address.encode(keys.subscription, it.muted) } ?: false
    }

    /** Stores whether the app lacks the permission to notify. The next [register] or [fetch] tells the cluster. */
    @Throws(IOException::class)
    public fun setMuted(muted: Boolean) {
        store.update { it.copy(muted = muted) }
    }

    /**
     * Reports the language and time zone, by default the device's. Null keeps a value, and "" removes it.
     *
     * A setting of the device that the cluster does not know is left out. A failed call is not queued, so repeat it.
     */
    @JvmOverloads
    @Throws(IOException::class)
    public fun setProfile(
        language: String? = Locale.getDefault().toLanguageTag(),
        timeZone: String? = TimeZone.getDefault().id,
    ) {
        try {
            withRegistration { inbox(it).setProfile(language, timeZone) }
        } catch (refusal: RefusedException) {
            if (refusal.isAbout("language") && language == Locale.getDefault().toLanguageTag()) {
                if (timeZone != null) setProfile(null, timeZone)
            } else if (refusal.isAbout("time_zone") && timeZone == TimeZone.getDefault().id) {
                if (language != null) setProfile(language, null)
            } else {
                throw refusal
            }
        }
    }

    /** Handles all pending pushes and recalls, and sends the queued reports. */
    @Throws(IOException::class)
    public fun fetch(): Unit = withRegistration { registration ->
        val inbox = inbox(registration)
        val failures = FirstFailure()
        fun handle(action: () -> Unit) = failures.attempt { whileRegistered(registration, action) }

        // Reports go first, because a cluster whose delivery is paused refuses only the fetch.
        sendReports(inbox)
        val before = store.state
        var page = inbox.firstPage(shownIds())
        var isRecallLate = false
        while (true) {
            for (id in page.recalled) handle { recall(id) }
            for (push in page.pushes) handle { if (!isOvertakenSince(before, push)) deliver(push) }
            sendReports(inbox)
            page = inbox.nextPage(page.next ?: break)
            if (page.pushes.any { it.contentType == RECALL_TYPE }) isRecallLate = true
        }
        // Only a first page lists recalls, and this one may have come after it.
        if (isRecallLate) for (id in inbox.firstPage(shownIds()).recalled) handle { recall(id) }
        sendMuted()
        failures.rethrow()
        whileRegistered(registration) { before.placeholders.forEach(::removePlaceholder) }
    }

    /** Handles the `data` of an FCM message, and fetches. Returns false if the message is not from Carillon. */
    @Throws(IOException::class)
    public fun onFcmMessage(data: Map<String, String>): Boolean {
        if (!Wake.isOurs(data)) return false
        onWake { Wake.fromFcm(data, it) }
        return true
    }

    /** Handles a UnifiedPush message, and fetches. Set [decrypted] if your connector has decrypted it. */
    @JvmOverloads
    @Throws(IOException::class)
    public fun onWebPush(body: ByteArray, decrypted: Boolean = false): Unit = onWake {
        Wake.fromWebPush(body, decrypted, it)
    }

    /**
     * Like [onFcmMessage], but neither uses the network nor waits for it. Call [fetch] soon, from a worker.
     *
     * @param placeholder whether to show the placeholder of a signal, until the fetch replaces it.
     */
    @JvmOverloads
    @Throws(IOException::class)
    public fun showFcmMessage(data: Map<String, String>, placeholder: Boolean = true): Boolean {
        if (!Wake.isOurs(data)) return false
        show(placeholder) { Wake.fromFcm(data, it) }
        return true
    }

    /** Like [showFcmMessage], for a message to a native address whose text and [tag] are not in its [data]. */
    @Throws(IOException::class)
    public fun showFcmNotification(data: Map<String, String>, notification: Notification, tag: String?): Boolean {
        val push = Native.fromFirebase(data, notification, tag) ?: return false
        show(placeholder = false) { Wake.Content(push) }
        return true
    }

    /** Like [onWebPush], but neither uses the network nor waits for it. Call [fetch] soon, from a worker. */
    @JvmOverloads
    @Throws(IOException::class)
    public fun showWebPush(body: ByteArray, decrypted: Boolean = false): Unit = show(placeholder = true) {
        Wake.fromWebPush(body, decrypted, it)
    }

    /**
     * Handles a message from your own MQTT client; acknowledge it afterwards. Returns false if it is not a push.
     *
     * @param metadata the message's first user property `carillon-metadata`.
     * @throws NotRegisteredException unless [isRegistered]. Do not acknowledge the push then, so that it stays pending.
     */
    @Throws(IOException::class)
    public fun onMqttMessage(metadata: String?, topic: String, contentType: String?, payload: ByteArray): Boolean {
        val push = parseOrNull(metadata.orEmpty()) { readMqttPush(it, topic, contentType, payload) } ?: return false
        synchronized(handling) {
            if (!isRegistered) throw NotRegisteredException("push ${push.id} was not handled: call register first")
            if (!store.state.isOvertaken(push.id, push.tag)) deliver(push)
        }
        try {
            if (push.contentType == RECALL_TYPE) fetch()
        } catch (_: IOException) {
            // Every fetch asks for recalls, so this need not cost the connection.
        }
        return true
    }

    /** Queues the report that a push was shown. The current or next [fetch] sends it. */
    @Throws(IOException::class)
    public fun displayed(id: String) {
        store.update { it.withReport(Report(Report.Kind.DISPLAYED, checkedId(id))) }
    }

    /** Queues the report that the user opened a push. The current or next [fetch] sends it. */
    @Throws(IOException::class)
    public fun opened(id: String) {
        store.update { it.withReport(Report(Report.Kind.OPENED, checkedId(id))) }
    }

    /** Like [opened], for the [button] at this position of the notification's actions, from 1. */
    @Throws(IOException::class)
    public fun opened(id: String, button: Int) {
        store.update { it.withReport(Report(Report.Kind.OPENED, checkedId(id), button)) }
    }

    /** Forgets the secret and the keys, even if it then fails to remove the address from the cluster. */
    @Throws(IOException::class)
    public fun logout() {
        val registration = synchronized(handling) {
            synchronized(registering) { store.state.registration.also { store.update(State::loggedOut) } }
        }
        val inbox = inbox(registration ?: return)
        try {
            sendReports(inbox)
            inbox.removeAddress()
        } catch (_: NotRegisteredException) {
            // The backend has already logged the terminal out.
        }
    }

    /** Releases the directory. */
    override fun close(): Unit = store.close()

    private fun show(placeholder: Boolean, read: (Keys?) -> Wake?) {
        synchronized(handling) {
            if (store.state.isLoggedOut) return
            when (val wake = read(store.state.registration?.keys)) {
                is Wake.Content -> if (!seemsObsolete(wake.push)) deliver(wake.push)
                is Wake.Signal -> if (placeholder) showPlaceholder(wake)
                null -> {}
            }
        }
    }

    private fun onWake(read: (Keys?) -> Wake?) {
        val registration = store.state.registration ?: return show(placeholder = true, read)
        val wake = read(registration.keys)
        val failures = FirstFailure()
        if (wake is Wake.Content) {
            whileRegistered(registration) {
                if (!seemsObsolete(wake.push)) failures.attempt { deliver(wake.push) }
            }
        }
        try {
            fetch()
        } catch (failure: IOException) {
            if (wake is Wake.Signal) whileRegistered(registration) { showPlaceholder(wake) }
            throw failure
        }
        failures.rethrow()
    }

    /** The device's clock may be wrong, so the fetch decides about such a push. */
    private fun seemsObsolete(push: Push): Boolean =
        push.id != TEST_ID && (push.expires < System.currentTimeMillis() || store.state.isOvertaken(push.id, push.tag))

    /** A wake can overtake a page. A push that a later fetch still returns is really pending. */
    private fun isOvertakenSince(before: State, push: Push): Boolean =
        store.state.isOvertaken(push.id, push.tag) && !before.isOvertaken(push.id, push.tag)

    private fun deliver(push: Push) {
        val delivered = Report(Report.Kind.DELIVERED, push.id)
        if (push.contentType == RECALL_TYPE) return store.update { it.withReport(delivered) }
        if (!store.state.hasHandled(push.id)) handler.onPush(push)
        store.update { it.withHandled(push.id, push.tag).withReport(delivered) }
    }

    private fun shownIds(): List<String> = store.state.handled.filter { it.shown }.takeLast(IDS_MAX).map { it.id }

    private fun recall(id: String) {
        val tag = store.state.handled.find { it.id == id && it.shown }?.tag ?: return
        handler.onRecall(id, tag)
        store.update { it.withoutShown(tag) }
    }

    private fun showPlaceholder(signal: Wake.Signal) {
        if (store.state.hasHandled(signal.id) || store.state.isOvertaken(signal.id, signal.tag)) return
        handler.onPlaceholder(signal.tag, signal.placeholder)
        store.update { it.withPlaceholder(signal.id, signal.tag) }
    }

    private fun removePlaceholder(placeholder: Placeholder) {
        if (placeholder !in store.state.placeholders) return
        handler.onRecall(placeholder.id, placeholder.tag)
        store.update { it.withoutShown(placeholder.tag) }
    }

    private fun sendReports(inbox: Inbox) {
        for (batch in store.state.reports.chunked(IDS_MAX)) {
            inbox.report(batch)
            store.update { it.copy(reports = it.reports - batch.toSet()) }
        }
    }

    private fun sendMuted() {
        fun changed() = store.state.run { address?.takeIf { it.muted != muted }?.copy(muted = muted) }
        if (changed() == null) return
        synchronized(registering) { changed()?.let { address -> withRegistration { sendAddress(it, address) } } }
    }

    private fun sendAddress(registration: Registration, address: EncodedAddress) {
        inbox(registration).updateAddress(address.toJson())
        store.update { if (it.registration === registration) it.copy(address = address) else it }
    }

    private fun inbox(credential: Credential): Inbox = Inbox(failover, credential.inboxUrls, credential.token)

    private fun inbox(registration: Registration): Inbox = Inbox(failover, registration.urls, registration.secret)

    private fun withRegistration(action: (Registration) -> Unit) {
        val registration = store.state.registration ?: throw NotRegisteredException("call register first")
        try {
            action(registration)
        } catch (refusal: NotRegisteredException) {
            forget(registration)
            throw refusal
        }
    }

    /** Keeps what was fetched before a logout from the next user. The keys last as long as a login. */
    private fun whileRegistered(registration: Registration, action: () -> Unit) {
        synchronized(handling) { if (store.state.registration?.keys === registration.keys) action() }
    }

    private fun forget(registration: Registration) {
        store.update { if (it.registration === registration) it.loggedOut() else it }
    }
}

/** Defers a handler's exception, so that one push does not block those behind it. */
private class FirstFailure {
    private var first: Exception? = null

    fun attempt(action: () -> Unit) {
        try {
            action()
        } catch (interruption: InterruptedException) {
            throw interruption
        } catch (failure: Exception) {
            first = first ?: failure
        }
    }

    fun rethrow() {
        first?.let { throw it }
    }
}
