package android.app;

import android.annotation.Nullable;
import android.service.notification.StatusBarNotification;
import java.util.HashMap;
import java.util.Map;
import java.util.TreeMap;

/** Every group of channels is blocked. Like Android, it drops a replacement above five posts a second. */
public class NotificationManager {
    public static final int IMPORTANCE_NONE = 0, IMPORTANCE_LOW = 2, IMPORTANCE_DEFAULT = 3, IMPORTANCE_HIGH = 4;
    public boolean fakeIsEnabled = true;
    private final Map<String, NotificationChannel> channels = new HashMap<>();
    private final Map<String, StatusBarNotification> shown = new TreeMap<>();
    private long time;
    public long fakeMillis;
    public double fakeWeight = 0.2;
    private long lastMillis;
    private double intervalMillis = 2000;

    public boolean areNotificationsEnabled() { return fakeIsEnabled; }
    public void createNotificationChannel(NotificationChannel channel) { channels.put(channel.getId(), channel); }
    @Nullable public NotificationChannel getNotificationChannel(String id) { return channels.get(id); }

    @Nullable public NotificationChannelGroup getNotificationChannelGroup(String id) {
        return new NotificationChannelGroup();
    }

    public StatusBarNotification[] getActiveNotifications() {
        return shown.values().toArray(new StatusBarNotification[0]);
    }

    public void cancel(String tag, int id) { shown.remove(tag); }
    public void cancelAll() { shown.clear(); }

    public void notify(String tag, int id, Notification notification) {
        double average = (1 - fakeWeight) * intervalMillis + fakeWeight * (fakeMillis - lastMillis);
        if (average < 200 && shown.containsKey(tag)) return;
        intervalMillis = average;
        lastMillis = fakeMillis;
        StatusBarNotification entry = new StatusBarNotification();
        entry.fakeTag = tag;
        entry.fakeNotification = notification;
        entry.fakeTime = time++;
        shown.put(tag, entry);
    }
}
