package android.app;

import android.annotation.Nullable;
import android.content.Context;
import android.content.Intent;
import android.os.Bundle;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;

public class Activity extends Context {
    public final List<String> fakeRequested = new ArrayList<>();
    public Predicate<Intent> fakeResolves = intent -> true;
    public Intent fakeStarted;
    public boolean fakeIsFinished;
    private Intent intent;

    protected void onCreate(@Nullable Bundle state) {}
    public Intent getIntent() { return intent; }
    public void setIntent(Intent intent) { this.intent = intent; }
    public void finish() { fakeIsFinished = true; }
    public final void requestPermissions(String[] permissions, int code) { fakeRequested.add(permissions[0]); }

    public void startActivity(Intent target) {
        if (!fakeResolves.test(target)) throw new RuntimeException("no activity found");
        fakeStarted = target;
    }
}
