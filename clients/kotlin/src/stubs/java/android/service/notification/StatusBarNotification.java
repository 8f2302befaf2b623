package android.service.notification;

import android.app.Notification;

public class StatusBarNotification {
    public String fakeTag;
    public Notification fakeNotification;
    public long fakeTime;

    public String getTag() { return fakeTag; }
    public Notification getNotification() { return fakeNotification; }
    public long getPostTime() { return fakeTime; }
}
