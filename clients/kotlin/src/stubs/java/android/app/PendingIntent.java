package android.app;

import android.content.Context;
import android.content.Intent;

public final class PendingIntent {
    public static final int FLAG_IMMUTABLE = 0x4000000, FLAG_UPDATE_CURRENT = 0x8000000;
    public Intent fakeIntent;

    public static PendingIntent getActivity(Context context, int code, Intent intent, int flags) {
        PendingIntent pending = new PendingIntent();
        pending.fakeIntent = intent;
        return pending;
    }
}
