package carillon.android

import android.content.Context
import android.graphics.Bitmap
import android.graphics.BitmapFactory
import androidx.work.Data
import androidx.work.Worker
import androidx.work.WorkerParameters
import carillon.readAtMost
import carillon.withTimeout
import java.io.IOException
import java.net.HttpURLConnection
import java.net.URL

internal const val IMAGE_BYTES_MAX = 5 * 1024 * 1024
private const val IMAGE_SIDE_MAX = 1_024
private const val IMAGE_TIMEOUT_MILLIS = 20_000

/** Adds the image to a notification that is already shown, so that a slow host delays no text. It tries once. */
internal class ImageWorker(context: Context, parameters: WorkerParameters) : Worker(context, parameters) {
    override fun doWork(): Result {
        logging("An image was not shown") {
            val (id, tag, url) = listOf("id", "tag", "url").map { inputData.getString(it).orEmpty() }
            val notifier = Carillon.client.notifier
            if (notifier.isShown(id, tag)) notifier.addImage(id, tag, decode(redacting { download(url) }))
        }
        return Result.success()
    }

    companion object {
        fun schedule(context: Context, id: String, tag: String, url: String) = logging("An image was not shown") {
            val input = Data.Builder().putString("id", id).putString("tag", tag).putString("url", url).build()
            enqueueOnline(context, "carillon/$tag", ImageWorker::class.java) { setInputData(input) }
        }
    }
}

private fun download(url: String): ByteArray = withTimeout(IMAGE_TIMEOUT_MILLIS) {
    // The cast refuses other schemes, such as file:.
    with(URL(url).openConnection() as HttpURLConnection) {
        connectTimeout = IMAGE_TIMEOUT_MILLIS
        readTimeout = IMAGE_TIMEOUT_MILLIS
        try {
            inputStream.use { it.readAtMost(IMAGE_BYTES_MAX) }
        } finally {
            disconnect()
        }
    }
}

/** A small file can hold a bitmap that is larger than the heap. */
private fun decode(bytes: ByteArray): Bitmap {
    val options = BitmapFactory.Options().apply { inJustDecodeBounds = true }
    BitmapFactory.decodeByteArray(bytes, 0, bytes.size, options)
    val side = maxOf(options.outWidth, options.outHeight)
    options.inSampleSize = generateSequence(1) { it * 2 }.first { side / it <= IMAGE_SIDE_MAX }
    options.inJustDecodeBounds = false
    return BitmapFactory.decodeByteArray(bytes, 0, bytes.size, options) ?: throw IOException("the file is no image")
}
