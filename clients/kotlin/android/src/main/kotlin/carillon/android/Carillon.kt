package carillon.android

import android.Manifest
import android.app.Activity
import android.app.Application
import android.content.pm.PackageManager
import android.os.Build
import carillon.Address
import carillon.Push
import carillon.Terminal
import java.io.IOException

private const val PERMISSION_REQUEST = 0xCA11

/** Registers the app, shows its pushes and reports on them. */
public object Carillon {
    /** The app's part. It is called off the main thread. */
    public fun interface Delegate {
        /**
         * Returns a credential from your backend, as JSON, or null if there is none for now. Throw to be asked again.
         *
         * @param tokens the current address, and then other FCM tokens that the app has had. With them, the backend can
         * find an imported terminal.
         */
        @Throws(Exception::class)
        public fun credential(tokens: List<String>): String?

        /** Sees each push first, and returns true to keep the library from showing it. Other pushes wait for it. */
        public fun onPush(push: Push): Boolean = false

        /** Removes what [onPush] has shown under [tag]. */
        public fun onRecall(id: String, tag: String) {}

        /** Returns the address at another service, or null for Firebase's. */
        @Throws(Exception::class)
        public fun address(): Address? = null
    }

    @Volatile
    internal var started: Client? = null

    internal val client: Client get() = checkNotNull(started) { "call Carillon.start in Application.onCreate" }

    /** For reports of your own, the profile and other services' wakes. Its methods block. */
    @JvmStatic
    @get:Throws(IOException::class)
    public val terminal: Terminal get() = client.terminal

    /** Call this in `Application.onCreate`, which also runs before each wake. [icon] is the status bar's drawable. */
    @JvmStatic
    public fun start(application: Application, icon: Int, delegate: Delegate) {
        check(started == null) { "call Carillon.start once" }
        started = Client(application, icon, delegate)
        application.registerActivityLifecycleCallbacks(Activities(client))
    }

    /** Asks the user for the permission to notify, which Android 13 and later require. */
    @JvmStatic
    public fun requestPermission(activity: Activity) {
        if (Build.VERSION.SDK_INT < Build.VERSION_CODES.TIRAMISU) return
        val permission = Manifest.permission.POST_NOTIFICATIONS
        if (activity.checkSelfPermission(permission) != PackageManager.PERMISSION_GRANTED) {
            activity.requestPermissions(arrayOf(permission), PERMISSION_REQUEST)
        }
    }

    /** Schedules a worker that registers if necessary, fetches and reports. */
    @JvmStatic
    public fun sync(): Unit = client.schedule()

    /** Lets the library register again after a [logout], and schedules that. It writes to the disk. */
    @JvmStatic
    @Throws(IOException::class)
    public fun login(): Unit = client.login()

    /** Erases the keys, removes the app's notifications, and shows none until [login]. It blocks, and works offline. */
    @JvmStatic
    @Throws(IOException::class)
    public fun logout(): Unit = client.logout()
}
