package carillon.android

import android.app.NotificationChannel
import android.app.NotificationManager
import android.content.Context
import android.net.Uri
import android.os.Build
import carillon.Notification
import carillon.Notification.Interruption

/** On Android, sound and importance belong to a channel, so the library has one for each combination that is sent. */
internal class Channels(private val context: Context, private val manager: NotificationManager) {
    fun of(content: Notification): NotificationChannel {
        existing(content.channel)?.let { return it }
        // Each of the app's sounds can add channels, and no other name can.
        val sound = content.sound?.substringBefore('.')?.takeIf { name ->
            name.firstOrNull()?.isLetter() == true &&
                context.resources.getIdentifier(name, "raw", context.packageName) != 0
        }
        return when (content.interruption) {
            Interruption.PASSIVE -> own("carillon-quiet", "Quiet", NotificationManager.IMPORTANCE_LOW, null)

            Interruption.TIME_SENSITIVE, Interruption.CRITICAL ->
                own("carillon-urgent", "Urgent", NotificationManager.IMPORTANCE_HIGH, sound)

            Interruption.ACTIVE, null -> existing(Firebase.defaultChannel(context)).takeIf { sound == null }
                ?: own("carillon", "Notifications", NotificationManager.IMPORTANCE_DEFAULT, sound)
        }
    }

    fun isBlocked(channel: NotificationChannel): Boolean {
        if (channel.importance == NotificationManager.IMPORTANCE_NONE) return true
        if (Build.VERSION.SDK_INT < Build.VERSION_CODES.P) return false
        return channel.group?.let { manager.getNotificationChannelGroup(it) }?.isBlocked == true
    }

    private fun existing(id: String?): NotificationChannel? = id?.let { manager.getNotificationChannel(it) }

    /** Leaves a channel alone that exists, so that the app can name it in the user's language. */
    private fun own(kind: String, name: String, importance: Int, sound: String?): NotificationChannel {
        val id = if (sound == null) kind else "$kind.$sound"
        existing(id)?.let { return it }
        val channel = NotificationChannel(id, if (sound == null) name else "$name ($sound)", importance)
        if (sound != null) {
            channel.setSound(Uri.parse("android.resource://${context.packageName}/raw/$sound"), channel.audioAttributes)
        }
        manager.createNotificationChannel(channel)
        return channel
    }
}
