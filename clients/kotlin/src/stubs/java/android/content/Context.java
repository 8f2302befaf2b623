package android.content;

import android.annotation.Nullable;
import android.app.NotificationManager;
import android.content.pm.PackageManager;
import android.content.res.AssetManager;
import android.content.res.Resources;
import java.io.File;
import java.util.HashMap;
import java.util.Map;

public abstract class Context {
    public static final int MODE_PRIVATE = 0;
    public final Map<String, Object> fakePreferences = new HashMap<>();
    public File fakeDirectory;
    private final NotificationManager notifications = new NotificationManager();
    private final PackageManager packages = new PackageManager();

    public String getPackageName() { return "example.shop"; }
    public File getNoBackupFilesDir() { return fakeDirectory; }
    public PackageManager getPackageManager() { return packages; }
    public Resources getResources() { return new Resources(); }
    public AssetManager getAssets() { return new AssetManager(); }
    public SharedPreferences getSharedPreferences(String name, int mode) { return () -> fakePreferences; }
    @Nullable public final <T> T getSystemService(Class<T> type) { return type.cast(notifications); }
    public int checkSelfPermission(String permission) { return notifications.fakeIsEnabled ? 0 : -1; }
}
