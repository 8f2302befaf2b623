package carillon.android

import android.app.Activity
import android.app.PendingIntent
import android.content.Context
import android.content.Intent
import android.net.Uri
import android.os.Bundle
import carillon.Native
import carillon.Notification

internal const val TAG_EXTRA = "carillon_tag"
private const val LINK_EXTRA = "carillon_link"
private const val BUTTON_EXTRA = "carillon_button"
private const val POSITION_EXTRA = "carillon_position"

/** Reports a tap and opens its target, unseen. From Android 12, a service or receiver may not start that activity. */
internal class OpenActivity : Activity() {
    public override fun onCreate(savedInstanceState: Bundle?) {
        super.onCreate(savedInstanceState)
        if (savedInstanceState == null) logging("A notification was not opened") { intent.extras?.let(::open) }
        finish()
    }

    private fun open(extras: Bundle) {
        val button = extras.getString(POSITION_EXTRA)?.toInt()
        extras.getString(Native.ID_KEY)?.let { Carillon.client.onOpened(it, button) }
        val link = extras.getString(LINK_EXTRA)

        // As in a browser, a link reaches only activities that expect links. Other apps get no extras.
        fun view() = link?.let { Intent(Intent.ACTION_VIEW, Uri.parse(it)).addCategory(Intent.CATEGORY_BROWSABLE) }
        val isOpen = start(view()?.setPackage(packageName)?.putExtras(extras)) || start(view())
        if (!isOpen) {
            // Without this flag, a running app comes to the front but does not get the extras.
            val launch = packageManager.getLaunchIntentForPackage(packageName)?.addFlags(Intent.FLAG_ACTIVITY_CLEAR_TOP)
            start(launch?.putExtras(extras))
        }
        // Android removes a notification after a tap, but not after a button.
        extras.getString(TAG_EXTRA)?.let(Carillon.client.notifier::remove)
    }

    private fun start(target: Intent?): Boolean {
        try {
            startActivity((target ?: return false).addFlags(Intent.FLAG_ACTIVITY_NEW_TASK))
        } catch (_: RuntimeException) {
            // No activity takes the link, or Android forbids it.
            return false
        }
        return true
    }

    companion object {
        fun intent(context: Context, id: String?, tag: String, content: Notification, button: Int?): PendingIntent {
            val action = button?.let { content.actions[it - 1] }
            val own = mapOf(
                Native.ID_KEY to id,
                TAG_EXTRA to tag,
                LINK_EXTRA to (action?.link ?: content.link),
                BUTTON_EXTRA to action?.id,
                POSITION_EXTRA to button?.toString(),
            )
            val extras = Bundle()
            for ((key, value) in content.data + own) if (value != null) extras.putString(key, value)
            // Intents that differ only in their extras would overwrite each other.
            val intent = Intent(context, OpenActivity::class.java).setAction("$tag/${button ?: 0}").putExtras(extras)
            val flags = PendingIntent.FLAG_IMMUTABLE or PendingIntent.FLAG_UPDATE_CURRENT
            return PendingIntent.getActivity(context, 0, intent, flags)
        }
    }
}
