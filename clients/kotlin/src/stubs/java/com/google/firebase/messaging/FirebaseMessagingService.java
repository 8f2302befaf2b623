package com.google.firebase.messaging;

import android.content.Context;

public class FirebaseMessagingService extends Context {
    public void onMessageReceived(RemoteMessage message) {}
    public void onDeletedMessages() {}
    public void onRegistered(String installationId) {}
    @Deprecated public void onNewToken(String token) {}
}
