package com.google.firebase.messaging;

import com.google.android.gms.tasks.Task;

public class FirebaseMessaging {
    public static Task<Void> fakeRegistration;
    public static Task<String> fakeToken;

    public static FirebaseMessaging getInstance() { return new FirebaseMessaging(); }
    public Task<Void> register() { return fakeRegistration; }
    @Deprecated public Task<String> getToken() { return fakeToken; }
}
