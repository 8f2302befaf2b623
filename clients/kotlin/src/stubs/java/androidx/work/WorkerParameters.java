package androidx.work;

public final class WorkerParameters {
    public Data fakeInput;
    public int fakeAttempts;
}
