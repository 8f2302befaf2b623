package com.google.android.gms.tasks;

import java.util.concurrent.ExecutionException;

public interface Task<T> {
    T fakeRun() throws ExecutionException;
}
