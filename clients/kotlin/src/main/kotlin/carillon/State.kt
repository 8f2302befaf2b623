package carillon

internal const val HANDLED_MAX = 1_000

/** Room for every kind of report about each handled push. */
internal const val REPORTS_MAX = 3 * HANDLED_MAX

internal class Registration(val urls: List<String>, val secret: String, val keys: Keys)

/** A handled push. It is [shown] until it is recalled or replaced. */
internal data class Handled(val id: String, val tag: String, val shown: Boolean)

internal data class Placeholder(val id: String, val tag: String)

internal data class Report(val kind: Kind, val id: String, val button: Int? = null) {
    init {
        require(button == null || button in 1..BUTTONS_MAX) { "a button's position must be from 1 to $BUTTONS_MAX" }
    }

    val text: String get() = if (button == null) id else "$id/$button"

    enum class Kind { DELIVERED, DISPLAYED, OPENED }
}

/** All that a terminal remembers. The lists have their oldest entry first, and drop it when they are full. */
internal data class State(
    /** The app and terminal that the rest belongs to: null at first, and empty if a logout came before any. */
    val owner: String? = null,
    val registration: Registration? = null,
    val handled: List<Handled> = emptyList(),
    val reports: List<Report> = emptyList(),
    val placeholders: List<Placeholder> = emptyList(),
    /** What the cluster has. A store of 0.3.0 lacks it. */
    val address: EncodedAddress? = null,
    val muted: Boolean = false,
) {
    /** Before its first registration, a terminal may have an imported address, and so handles wakes. */
    val isLoggedOut: Boolean get() = owner != null && registration == null

    fun loggedOut(): State = copy(owner = owner.orEmpty(), registration = null, address = null)

    fun hasHandled(id: String): Boolean = handled.any { it.id == id }

    /** The ids of one collapse key ascend in the order in which the pushes replace each other. */
    fun isOvertaken(id: String, tag: String): Boolean =
        id != TEST_ID && handled.any { it.tag == tag && it.id.toLong() > id.toLong() }

    fun ownedBy(next: String): State =
        if (owner == null || owner == next) copy(owner = next) else State(next, muted = muted)

    fun withoutShown(tag: String): State = copy(
        handled = handled.map { if (it.tag == tag) it.copy(shown = false) else it },
        placeholders = placeholders.filter { it.tag != tag },
    )

    fun withPlaceholder(id: String, tag: String): State =
        withoutShown(tag).run { copy(placeholders = (placeholders + Placeholder(id, tag)).takeLast(HANDLED_MAX)) }

    fun withHandled(id: String, tag: String): State {
        if (id == TEST_ID || hasHandled(id)) return this
        return withoutShown(tag).run {
            copy(handled = (handled + Handled(id, tag, shown = true)).takeLast(HANDLED_MAX))
        }
    }

    fun withReport(report: Report): State {
        if (report.id == TEST_ID || report in reports) return this
        return copy(reports = (reports + report).takeLast(REPORTS_MAX))
    }
}
