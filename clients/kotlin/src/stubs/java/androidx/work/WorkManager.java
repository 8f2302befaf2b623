package androidx.work;

import android.content.Context;
import java.util.HashMap;
import java.util.Map;

public class WorkManager {
    public static final Map<String, OneTimeWorkRequest> fakeQueue = new HashMap<>();

    public static WorkManager getInstance(Context context) { return new WorkManager(); }

    public Operation enqueueUniqueWork(String name, ExistingWorkPolicy policy, OneTimeWorkRequest request) {
        fakeQueue.put(name, request);
        return new Operation() {};
    }
}
