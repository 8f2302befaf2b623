package carillon.android

import android.app.Activity
import android.app.Application
import android.os.Bundle
import carillon.Native

/** Syncs when the app comes to the front, and when the user has answered the request for the permission. */
internal class Activities(private val client: Client) : Application.ActivityLifecycleCallbacks {
    private var started = 0
    private var isInFront = false
    private var wasMuted: Boolean? = null

    /** A notification that Firebase has shown for a native address opens the app directly, with the message's data. */
    override fun onActivityCreated(activity: Activity, savedInstanceState: Bundle?) {
        if (savedInstanceState != null) return
        logging("An intent was not read") {
            val extras = activity.intent?.extras?.takeIf { it.getString(TAG_EXTRA) == null }
            extras?.getString(Native.ID_KEY)?.let { client.onOpened(it, button = null) }
        }
    }

    override fun onActivityStarted(activity: Activity) {
        started++
    }

    override fun onActivityResumed(activity: Activity) {
        val isMuted = client.notifier.isMuted
        if (wasMuted == null) client.isAddressDue = true
        if (!isInFront || isMuted != wasMuted) client.schedule()
        isInFront = true
        wasMuted = isMuted
    }

    override fun onActivityStopped(activity: Activity) {
        if (--started == 0) isInFront = false
    }

    override fun onActivityPaused(activity: Activity) {}

    override fun onActivitySaveInstanceState(activity: Activity, outState: Bundle) {}

    override fun onActivityDestroyed(activity: Activity) {}
}
