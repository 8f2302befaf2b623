package carillon.android

import carillon.Native
import carillon.Notification
import carillon.Wake
import com.google.firebase.messaging.FirebaseMessagingService
import com.google.firebase.messaging.RemoteMessage

/** Gets Firebase's messages. If your app has others, extend this class, and declare yours in the manifest. */
public open class PushService : FirebaseMessagingService() {
    /** Gets the messages that are not from Carillon. */
    protected open fun onOtherMessage(message: RemoteMessage) {}

    /** Firebase delivers one message at a time, so this must not wait for the network. */
    final override fun onMessageReceived(message: RemoteMessage) {
        if (!Wake.isOurs(message.data) && !isNative(message)) return onOtherMessage(message)
        val client = Carillon.client
        logging("A wake was not shown") {
            val shown = message.notification
            if (shown != null && isNative(message)) {
                client.terminal.showFcmNotification(message.data, read(shown), shown.tag)
            } else {
                // The signal of a push that shows nothing has the normal priority.
                client.terminal.showFcmMessage(message.data, message.originalPriority == RemoteMessage.PRIORITY_HIGH)
            }
        }
        client.schedule()
    }

    override fun onDeletedMessages(): Unit = Carillon.sync()

    override fun onRegistered(installationId: String): Unit = Carillon.client.onToken(installationId, true)

    @Deprecated("Firebase calls onRegistered instead if the manifest enables installation ids.")
    override fun onNewToken(token: String): Unit = Carillon.client.onToken(token, false)
}

/** Firebase passes such a message on only in the foreground, and otherwise shows it. */
private fun isNative(message: RemoteMessage) = message.notification != null && Native.ID_KEY in message.data

private fun read(shown: RemoteMessage.Notification): Notification {
    val priority = shown.notificationPriority ?: 0
    return Notification(
        title = shown.title.orEmpty(),
        body = shown.body,
        image = shown.imageUrl?.toString(),
        badge = shown.notificationCount,
        sound = shown.sound ?: "none",
        channel = shown.channelId,
        interruption = when {
            priority < 0 -> Notification.Interruption.PASSIVE
            priority > 0 -> Notification.Interruption.TIME_SENSITIVE
            else -> null
        },
    )
}
