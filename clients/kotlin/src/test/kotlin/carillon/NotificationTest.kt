package carillon

import carillon.Notification.Action
import carillon.Notification.Interruption
import org.json.JSONObject
import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Test

private val ONE_SIGNAL = mapOf("carillon_id" to "7", "carillon_tag" to "t7", "alert" to "Goal", "custom" to "{}")

class NotificationTest {
    private fun fcm(data: Map<String, String>) = (Wake.fromFcm(data, null) as Wake.Content).push

    private fun webPush(text: String) = (Wake.parse(text) as Wake.Content).push.notification

    @Test
    fun `malformed platform fields are left out, and no button changes its position`() {
        val json = """{"title":"A","badge":-1,"sound":7,"interruption":"loud",
            "actions":[{"id":"a","title":"A"},{"id":"b"},{"id":"c","title":"C"}]}"""
        assertEquals(Notification("A", actions = listOf(Action("a", "A"))), readNotification(JSONObject(json)))
    }

    @Test
    fun `a message for OneSignal's SDK keeps all its fields`() {
        val push = fcm(
            ONE_SIGNAL + mapOf(
                "title" to "Match",
                "custom" to """{"i":"uuid","u":"app://7","a":{"team":"red"}}""",
                "o" to """[{"i":"watch","n":"Watch","u":"app://tv"}]""",
                "bicon" to "https://shop.example/a.png",
                "oth_chnl" to "sport",
                "grp" to "final",
                "pri" to "3",
                "sound" to "nil",
            ),
        )
        val expected = Notification("Match", "Goal", "app://7", "https://shop.example/a.png", mapOf("team" to "red"))
            .copy(sound = "none", channel = "sport", thread = "final", interruption = Interruption.PASSIVE)
            .copy(actions = listOf(Action("watch", "Watch", "app://tv")))
        assertEquals(listOf("7", "t7", expected), listOf(push.id, push.tag, push.notification))
    }

    @Test
    fun `OneSignal's alert is the title if there is no other, and malformed buttons are left out`() {
        assertEquals(Notification("Goal"), fcm(ONE_SIGNAL + ("o" to "[{")).notification)
    }

    @Test
    fun `a message of OneSignal itself, or without a valid id or a text, is left to the app`() {
        for (key in listOf("carillon_id", "alert", "custom")) assertFalse(Wake.isOurs(ONE_SIGNAL - key))
        for (key in listOf("carillon_id", "custom")) assertFalse(Wake.isOurs(ONE_SIGNAL + (key to "x")))
    }

    @Test
    fun `native Web Push is read in both formats`() {
        val expected = Notification("Goal", link = "app://7", data = mapOf("team" to "red"))
        assertEquals(expected, webPush("""{"carillon_id":"7","title":"Goal","url":"app://7","tag":"t","team":"red"}"""))
        val custom = """{"u":"app://7","a":{"team":"red"}}"""
        assertEquals(expected, webPush("""{"carillon_id":"7","title":"Goal","alert":"","custom":$custom}"""))
    }
}
