package com.google.firebase.installations;

import com.google.android.gms.tasks.Task;

public class FirebaseInstallations {
    public static FirebaseInstallations getInstance() { return new FirebaseInstallations(); }
    public Task<String> getId() { return () -> "installation"; }
}
