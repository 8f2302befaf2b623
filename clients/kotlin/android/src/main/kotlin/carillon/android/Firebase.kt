package carillon.android

import android.content.Context
import android.content.pm.PackageManager
import android.os.Bundle
import carillon.Address
import carillon.parseOrNull
import com.google.android.gms.tasks.Task
import com.google.android.gms.tasks.Tasks
import com.google.firebase.installations.FirebaseInstallations
import com.google.firebase.messaging.FirebaseMessaging
import java.io.IOException
import java.util.concurrent.TimeUnit

private const val TIMEOUT_SECONDS = 30L
private const val STORED_TOKENS_MAX = 4

internal object Firebase {
    /** The app's manifest selects installation ids or tokens, and the other kind's calls then fail. */
    fun address(context: Context): Address = try {
        val messaging = FirebaseMessaging.getInstance()
        if (settings(context)?.getBoolean("firebase_messaging_installation_id_enabled") == true) {
            await(messaging.register())
            Address.Fcm(await(FirebaseInstallations.getInstance().id), installation = true)
        } else {
            @Suppress("DEPRECATION")
            Address.Fcm(await(messaging.token))
        }
    } catch (failure: Exception) {
        throw IOException("Firebase gave no address: $failure")
    }

    /**
     * OneSignal's SDK gets its token through a FirebaseApp of its own, which goes away with it. No call returns that
     * token afterwards, but Firebase's cache still has it.
     */
    fun storedTokens(context: Context): List<String> =
        context.getSharedPreferences("com.google.android.gms.appid", Context.MODE_PRIVATE).all
            .filterKeys { "|T|" in it }.values.filterIsInstance<String>()
            .mapNotNull { text -> parseOrNull(text) { it.getString("token") } }.take(STORED_TOKENS_MAX)

    fun defaultChannel(context: Context): String? =
        settings(context)?.getString("com.google.firebase.messaging.default_notification_channel_id")

    private fun settings(context: Context): Bundle? =
        context.packageManager.getApplicationInfo(context.packageName, PackageManager.GET_META_DATA).metaData

    private fun <T> await(task: Task<T>): T = Tasks.await(task, TIMEOUT_SECONDS, TimeUnit.SECONDS)
}
