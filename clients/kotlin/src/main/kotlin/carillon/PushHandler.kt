package carillon

/** The app's callbacks. They run one at a time, on the thread that called the [Terminal]. */
public interface PushHandler {
    /** Shows or stores a push. It is acknowledged when this returns, and comes again if this throws. */
    public fun onPush(push: Push)

    /** Removes what is shown under [tag]: a recalled push, or the placeholder of one that is no longer pending. */
    public fun onRecall(id: String, tag: String)

    /** Shows [text] under [tag], for a push that could be neither decrypted nor fetched. [onPush] may follow. */
    public fun onPlaceholder(tag: String, text: String) {}
}
