package android.app;

public final class NotificationChannelGroup {
    public boolean isBlocked() { return true; }
}
