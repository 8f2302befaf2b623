package carillon.android

/** Android's limit is 200 ms. */
private const val INTERVAL_MIN_MILLIS = 250.0
private const val INTERVAL_MAX_MILLIS = 2_000.0

/** The share of the last interval in the average, which depends on Android's version. */
private val WEIGHTS = listOf(0.2, 0.3)

/**
 * Android silently drops the replacement of a notification while an app posts more than five a second, by a moving
 * average of the intervals. This follows that average. It is not thread-safe.
 */
internal class Pace(
    private val nowMillis: () -> Long = { System.nanoTime() / 1_000_000 },
    private val sleep: (Long) -> Unit = Thread::sleep,
) {
    private var averages = WEIGHTS.associateWith { INTERVAL_MAX_MILLIS }
    private var last = nowMillis()

    /** Waits, for at most 1.25 s, until Android accepts a replacement. */
    fun await() {
        val gap = averages.maxOf { (weight, average) -> (INTERVAL_MIN_MILLIS - (1 - weight) * average) / weight }
        val rest = last + gap.toLong() - nowMillis()
        if (rest > 0) sleep(rest)
    }

    fun posted() {
        val now = nowMillis()
        averages = averages.mapValues { (weight, average) ->
            minOf((1 - weight) * average + weight * (now - last), INTERVAL_MAX_MILLIS)
        }
        last = now
    }
}
