package android.app;

import android.annotation.Nullable;
import android.content.Context;
import android.os.Bundle;

public class Application extends Context {
    public interface ActivityLifecycleCallbacks {
        void onActivityCreated(Activity activity, @Nullable Bundle state);
        void onActivityStarted(Activity activity);
        void onActivityResumed(Activity activity);
        void onActivityPaused(Activity activity);
        void onActivityStopped(Activity activity);
        void onActivitySaveInstanceState(Activity activity, Bundle state);
        void onActivityDestroyed(Activity activity);
    }

    public ActivityLifecycleCallbacks fakeCallbacks;

    public void onCreate() {}
    public void registerActivityLifecycleCallbacks(ActivityLifecycleCallbacks callbacks) { fakeCallbacks = callbacks; }
}
