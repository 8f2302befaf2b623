package carillon.android

import android.app.Activity
import android.app.PendingIntent
import android.content.Intent
import android.os.Bundle
import org.junit.Assert.assertEquals
import org.junit.Assert.assertNull
import org.junit.Assert.assertTrue
import org.junit.Before
import org.junit.Rule
import org.junit.Test

internal class OpeningTest {
    @get:Rule
    val phone = Phone()
    private val shown get() = phone.shown.getValue("t7")
    private val opened get() = phone.reports.filter { it.startsWith("opened") }

    @Before
    fun show() {
        val actions = """[{"id":"later","title":"Later"},{"id":"pay","title":"Pay","link":"shop://pay"}]"""
        val data = """{"order":"1","carillon_position":"x"}"""
        phone.receive(pushJson(7, """"link":"https://shop.example/7","data":$data,"actions":$actions"""))
    }

    private fun create(activity: Activity, with: Intent) {
        activity.intent = with
        Activities(Carillon.client).onActivityCreated(activity, null)
    }

    /** Returns the intent that was started. */
    private fun tap(pending: PendingIntent, resolves: (Intent) -> Boolean = { true }): Intent {
        val activity = OpenActivity()
        activity.fakeResolves = java.util.function.Predicate(resolves)
        create(activity, pending.fakeIntent)
        activity.onCreate(null)
        assertTrue(activity.fakeIsFinished)
        return activity.fakeStarted.also { create(Activity(), it) }
    }

    @Test
    fun `a button is reported by its position, opens its link in the app, and removes the notification`() {
        val intents = shown.fakeActions.map { it.actionIntent } + shown.contentIntent
        assertEquals(3, intents.map { it.fakeIntent.fakeAction }.toSet().size)
        val target = tap(intents[1])
        assertEquals("shop://pay" to "example.shop", target.fakeLink to target.fakePackage)
        assertEquals(listOf("pay", "1"), listOf("carillon_button", "order").map { target.extras?.getString(it) })
        assertEquals(listOf("opened 7/2"), opened)
        assertTrue(phone.shown.isEmpty())
    }

    @Test
    fun `a link that the app does not take goes to another app, without the data`() {
        val target = tap(shown.contentIntent) { it.fakePackage == null }
        assertEquals("https://shop.example/7" to Intent.CATEGORY_BROWSABLE, target.fakeLink to target.fakeCategory)
        assertNull(target.extras)
        assertEquals(listOf("opened 7"), opened)
    }

    @Test
    fun `a link that nothing takes opens the app`() {
        val target = tap(shown.contentIntent) { it.fakeLink == null }
        assertEquals("launch" to "7", target.fakeAction to target.extras?.getString("carillon_id"))
    }

    @Test
    fun `a tap on a notification that Firebase has shown is reported, unless its id is malformed`() {
        for (id in listOf("9", "x")) {
            create(
                Activity(),
                Intent().putExtras(
                    Bundle().apply {
                        putString("carillon_id", id)
                    },
                ),
            )
        }
        assertEquals(listOf("opened 9"), opened)
    }
}
