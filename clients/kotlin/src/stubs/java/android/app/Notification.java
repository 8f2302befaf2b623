package android.app;

import android.content.Context;
import android.graphics.Bitmap;
import android.graphics.drawable.Icon;
import android.os.Bundle;
import java.util.ArrayList;
import java.util.List;

public class Notification {
    public static final int GROUP_ALERT_SUMMARY = 1, GROUP_ALERT_CHILDREN = 2;
    public Bundle extras;
    public PendingIntent contentIntent;
    public int number;
    public final List<Action> fakeActions = new ArrayList<>();
    public CharSequence fakeTitle, fakeText;
    public Bitmap fakePicture;
    public boolean fakeAlertsOnce, fakeIsSummary;
    private String channel, group;
    private int groupAlert;

    public String getChannelId() { return channel; }
    public String getGroup() { return group; }
    public int getGroupAlertBehavior() { return groupAlert; }

    public abstract static class Style {
        Bitmap picture;
    }

    public static class BigTextStyle extends Style {
        public BigTextStyle bigText(CharSequence text) { return this; }
    }

    public static class BigPictureStyle extends Style {
        public BigPictureStyle bigPicture(Bitmap picture) { this.picture = picture; return this; }
    }

    public static class Action {
        public CharSequence title;
        public PendingIntent actionIntent;

        public static final class Builder {
            private final Action built = new Action();

            public Builder(Icon icon, CharSequence title, PendingIntent intent) {
                built.title = title;
                built.actionIntent = intent;
            }

            public Action build() { return built; }
        }
    }

    public static class Builder {
        private Notification built = new Notification();

        public Builder(Context context, String channel) { built.channel = channel; }

        public static Builder recoverBuilder(Context context, Notification notification) {
            Builder builder = new Builder(context, null);
            builder.built = notification;
            return builder;
        }

        public Builder setSmallIcon(int icon) { return this; }
        public Builder setShowWhen(boolean show) { return this; }
        public Builder setAutoCancel(boolean cancel) { return this; }
        public Builder setContentTitle(CharSequence title) { built.fakeTitle = title; return this; }
        public Builder setContentText(CharSequence text) { built.fakeText = text; return this; }
        public Builder setContentIntent(PendingIntent intent) { built.contentIntent = intent; return this; }
        public Builder setStyle(Style style) { built.fakePicture = style.picture; return this; }
        public Builder setNumber(int number) { built.number = number; return this; }
        public Builder setGroup(String group) { built.group = group; return this; }
        public Builder setGroupSummary(boolean isSummary) { built.fakeIsSummary = isSummary; return this; }
        public Builder setGroupAlertBehavior(int behavior) { built.groupAlert = behavior; return this; }
        public Builder setOnlyAlertOnce(boolean once) { built.fakeAlertsOnce = once; return this; }
        public Builder addExtras(Bundle extras) { built.extras = extras; return this; }
        public Builder addAction(Action action) { built.fakeActions.add(action); return this; }
        public Notification build() { return built; }
    }
}
