package carillon

import org.junit.Assert.assertEquals
import org.junit.Assert.assertThrows
import org.junit.Assert.assertTrue
import org.junit.Rule
import org.junit.Test
import org.junit.rules.TemporaryFolder
import java.io.IOException

class StoreTest {
    @get:Rule
    val folder = TemporaryFolder()

    @Test
    fun `a full store keeps the newest entries across a restart`() {
        val ids = (1..REPORTS_MAX + 1).map { "$it" }
        val full = ids.fold(State()) { state, id ->
            state.withHandled(id, id).withReport(Report(Report.Kind.OPENED, id))
        }
        Store(folder.root).use { store -> store.update { full } }
        val state = Store(folder.root).use { it.state }
        assertEquals(ids.takeLast(HANDLED_MAX), state.handled.map { it.id })
        assertEquals(ids.drop(1), state.reports.map { it.id })
    }

    @Test
    fun `a change that cannot be written has no effect`() {
        folder.newFolder("state.json.partial")
        Store(folder.root).use { store ->
            assertThrows(IOException::class.java) { store.update { it.withHandled("1", "tag") } }
            assertEquals(State(), store.state)
        }
    }

    @Test
    fun `buttons, the address and the permission survive a restart`() {
        val address = Address.Fcm("token").encode(RFC_KEYS.subscription, muted = false)
        val state = State(reports = listOf(Report(Report.Kind.OPENED, "7", 2)), address = address, muted = true)
        Store(folder.root).use { store -> store.update { state } }
        assertEquals(state, Store(folder.root).use { it.state })
    }

    @Test
    fun `a store that an older library has logged out stays logged out`() {
        folder.newFile("state.json").writeText("""{"owner":"shop/phone","handled":[],"placeholders":[],"reports":[]}""")
        assertTrue(Store(folder.root).use { it.state }.isLoggedOut)
    }

    @Test
    fun `a damaged file counts as empty`() {
        folder.newFile("state.json").writeText("""{"handled":[""")
        assertEquals(State(), Store(folder.root).use { it.state })
    }

    @Test
    fun `a directory cannot be opened twice`() {
        Store(folder.root).use { assertThrows(IOException::class.java) { Store(folder.root) } }
    }
}
