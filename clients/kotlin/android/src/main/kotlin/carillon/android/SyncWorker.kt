package carillon.android

import android.content.Context
import android.os.Build
import androidx.work.Constraints
import androidx.work.ExistingWorkPolicy
import androidx.work.NetworkType
import androidx.work.OneTimeWorkRequest
import androidx.work.OutOfQuotaPolicy
import androidx.work.WorkManager
import androidx.work.Worker
import androidx.work.WorkerParameters
import carillon.RefusedException

/** WorkManager waits 30 s and doubles that, so these span about four hours. */
internal const val RETRIES_MAX = 9

internal class SyncWorker(context: Context, parameters: WorkerParameters) : Worker(context, parameters) {
    override fun doWork(): Result = try {
        // A worker that was replaced runs on, and two must not both register.
        synchronized(SyncWorker) { if (!isStopped) Carillon.client.sync() }
        Result.success()
    } catch (failure: Exception) {
        val isFinal = failure is RefusedException || runAttemptCount >= RETRIES_MAX
        warn(if (isFinal) "The sync failed, and waits for the next wake or start" else "The sync is retried", failure)
        if (isFinal) Result.failure() else Result.retry()
    }

    companion object {
        /** Replaces earlier work, which may be backing off, or may have fetched too early for this wake. */
        fun schedule(context: Context) = enqueueOnline(context, "carillon", SyncWorker::class.java) {
            // Before Android 12, expedited work would need a notification of its own.
            if (Build.VERSION.SDK_INT >= Build.VERSION_CODES.S) {
                setExpedited(OutOfQuotaPolicy.RUN_AS_NON_EXPEDITED_WORK_REQUEST)
            }
        }
    }
}

internal fun enqueueOnline(
    context: Context,
    name: String,
    worker: Class<out Worker>,
    configure: OneTimeWorkRequest.Builder.() -> Unit,
) {
    val online = Constraints.Builder().setRequiredNetworkType(NetworkType.CONNECTED).build()
    val request = OneTimeWorkRequest.Builder(worker).setConstraints(online).apply(configure).build()
    WorkManager.getInstance(context).enqueueUniqueWork(name, ExistingWorkPolicy.REPLACE, request)
}
