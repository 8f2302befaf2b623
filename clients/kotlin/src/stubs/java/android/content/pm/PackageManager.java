package android.content.pm;

import android.annotation.Nullable;
import android.content.Intent;

public class PackageManager {
    public static final int PERMISSION_GRANTED = 0, GET_META_DATA = 128;
    public final ApplicationInfo fakeInfo = new ApplicationInfo();

    public ApplicationInfo getApplicationInfo(String packageName, int flags) { return fakeInfo; }
    @Nullable public Intent getLaunchIntentForPackage(String packageName) { return new Intent().setAction("launch"); }
}
