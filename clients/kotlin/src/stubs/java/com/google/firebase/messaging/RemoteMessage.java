package com.google.firebase.messaging;

import android.annotation.Nullable;
import android.net.Uri;
import java.util.Map;

public final class RemoteMessage {
    public static final int PRIORITY_HIGH = 1, PRIORITY_NORMAL = 2;
    public Map<String, String> fakeData;
    public Notification fakeNotification;
    public int fakePriority = PRIORITY_HIGH;

    public Map<String, String> getData() { return fakeData; }
    @Nullable public Notification getNotification() { return fakeNotification; }
    public int getOriginalPriority() { return fakePriority; }

    public static class Notification {
        @Nullable public String getTitle() { return "Native"; }
        @Nullable public String getBody() { return "Text"; }
        @Nullable public String getTag() { return "t7"; }
        @Nullable public String getSound() { return "default"; }
        @Nullable public String getChannelId() { return null; }
        @Nullable public Uri getImageUrl() { return null; }
        @Nullable public Integer getNotificationCount() { return 3; }
        @Nullable public Integer getNotificationPriority() { return 1; }
    }
}
