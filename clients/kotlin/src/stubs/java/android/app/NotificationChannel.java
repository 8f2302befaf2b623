package android.app;

import android.annotation.Nullable;
import android.media.AudioAttributes;
import android.net.Uri;

public final class NotificationChannel {
    private final String id;
    private final int importance;
    private String group;
    private Uri sound;

    public NotificationChannel(String id, CharSequence name, int importance) {
        this.id = id;
        this.importance = importance;
    }

    public String getId() { return id; }
    public int getImportance() { return importance; }
    @Nullable public String getGroup() { return group; }
    public void setGroup(String group) { this.group = group; }
    public Uri getSound() { return sound; }
    public void setSound(Uri sound, AudioAttributes attributes) { this.sound = sound; }
    public AudioAttributes getAudioAttributes() { return new AudioAttributes(); }
}
