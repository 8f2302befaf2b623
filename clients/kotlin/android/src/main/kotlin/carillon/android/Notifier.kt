package carillon.android

import android.app.Notification
import android.app.NotificationManager
import android.content.Context
import android.graphics.Bitmap
import android.graphics.drawable.Icon
import android.os.Bundle
import android.service.notification.StatusBarNotification
import carillon.TEST_ID
import carillon.Notification as Content

/** Android drops the new notifications of an app that shows too many: 25 on some devices. */
internal const val SHOWN_MAX = 20

/** Firebase shows native wakes under this number too, so the tag alone decides what is replaced. */
private const val NUMBER = 0

/** An extra of each notification of the library: a push's id, or one of the next two. */
private const val SHOWS = "carillon.shows"
private const val PLACEHOLDER = "placeholder"
private const val SUMMARY = "summary"

internal class Notifier(private val context: Context, private val icon: Int, private val pace: Pace) {
    private val manager by lazy { checkNotNull(context.getSystemService(NotificationManager::class.java)) }
    private val channels by lazy { Channels(context, manager) }

    val isMuted: Boolean get() = !manager.areNotificationsEnabled()

    /** Returns false if the user does not allow it. A placeholder has no [id]. */
    @Synchronized
    fun show(id: String?, tag: String, content: Content): Boolean {
        val channel = channels.of(content)
        if (isMuted || channels.isBlocked(channel)) {
            removePlaceholder(tag)
            return false
        }
        if (manager.activeNotifications.any { it.tag == tag }) pace.await()
        val before = active()
        val hasAlerted =
            id != null && id != TEST_ID && before.any { it.tag == tag && it.shows in setOf(id, PLACEHOLDER) }
        val builder = builder(channel.id, id ?: PLACEHOLDER)
            .setContentTitle(content.title)
            .setContentText(content.body)
            .setStyle(Notification.BigTextStyle().bigText(content.body))
            .setNumber(content.badge ?: 0)
            .setGroup(content.thread)
            .setOnlyAlertOnce(hasAlerted)
            .setContentIntent(OpenActivity.intent(context, id, tag, content, button = null))
        for ((index, action) in content.actions.withIndex()) {
            val intent = OpenActivity.intent(context, id, tag, content, button = index + 1)
            builder.addAction(Notification.Action.Builder(null as Icon?, action.title, intent).build())
        }
        if (content.sound == "none" || content.interruption == Content.Interruption.PASSIVE) {
            // The only way to silence one notification of a channel: leave the alert to a summary that makes none.
            builder.setGroup(
                content.thread ?: "carillon-silent",
            ).setGroupAlertBehavior(Notification.GROUP_ALERT_SUMMARY)
        }
        makeRoom(before.filter { it.tag != tag }, content.thread)
        post(tag, builder)
        content.thread?.let { showSummary(it, channel.id) }
        return true
    }

    fun isShown(id: String, tag: String): Boolean = active().any { it.tag == tag && it.shows == id }

    /** Does nothing if the notification was dismissed, recalled or replaced during the download. */
    @Synchronized
    fun addImage(id: String, tag: String, image: Bitmap) {
        pace.await()
        val shown = active().find { it.tag == tag && it.shows == id } ?: return
        val builder = Notification.Builder.recoverBuilder(context, shown.notification)
        builder.setStyle(Notification.BigPictureStyle().bigPicture(image)).setOnlyAlertOnce(true)
        post(tag, builder)
    }

    @Synchronized
    fun remove(tag: String) {
        val others = active().filter { it.tag != tag }
        manager.cancel(tag, NUMBER)
        removeEmptyGroups(others, keep = null)
    }

    @Synchronized
    fun removePlaceholder(tag: String) {
        if (isShown(PLACEHOLDER, tag)) manager.cancel(tag, NUMBER)
    }

    @Synchronized
    fun removeAll() = manager.cancelAll()

    private fun post(tag: String, builder: Notification.Builder) {
        manager.notify(tag, NUMBER, builder.build())
        pace.posted()
    }

    private fun builder(channel: String, shows: String): Notification.Builder = Notification.Builder(context, channel)
        .setSmallIcon(icon)
        .setShowWhen(true)
        .setAutoCancel(true)
        .addExtras(Bundle().apply { putString(SHOWS, shows) })

    /** Android shows a group as one only if it has a summary. */
    private fun showSummary(thread: String, channel: String) {
        val tag = "carillon-thread/$thread"
        val summary = builder(channel, SUMMARY).setGroup(thread).setGroupSummary(true)
            .setGroupAlertBehavior(Notification.GROUP_ALERT_CHILDREN)
            .setContentIntent(OpenActivity.intent(context, null, tag, Content(""), button = null))
        post(tag, summary)
    }

    /** Removes the oldest, leaving room for one more and its summary. */
    private fun makeRoom(shown: List<StatusBarNotification>, thread: String?) {
        val excess = maxOf(0, shown.size + 2 - SHOWN_MAX)
        val oldest = shown.filter { it.shows != SUMMARY }.sortedBy { it.postTime }.take(excess)
        for (old in oldest) manager.cancel(old.tag, NUMBER)
        removeEmptyGroups(shown - oldest.toSet(), keep = thread)
    }

    private fun removeEmptyGroups(shown: List<StatusBarNotification>, keep: String?) {
        val (summaries, members) = shown.partition { it.shows == SUMMARY }
        val groups = members.map { it.notification.group } + keep
        for (summary in summaries) if (summary.notification.group !in groups) manager.cancel(summary.tag, NUMBER)
    }

    private fun active(): List<StatusBarNotification> = manager.activeNotifications.filter { it.shows != null }
}

private val StatusBarNotification.shows: String? get() = notification.extras?.getString(SHOWS)
