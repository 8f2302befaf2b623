package androidx.work;

import android.content.Context;

public abstract class ListenableWorker {
    private final WorkerParameters parameters;

    public ListenableWorker(Context context, WorkerParameters parameters) { this.parameters = parameters; }
    public final Data getInputData() { return parameters.fakeInput; }
    public final int getRunAttemptCount() { return parameters.fakeAttempts; }
    public final boolean isStopped() { return false; }

    public abstract static class Result {
        private static final Result SUCCESS = new Result() {}, RETRY = new Result() {}, FAILURE = new Result() {};

        public static Result success() { return SUCCESS; }
        public static Result retry() { return RETRY; }
        public static Result failure() { return FAILURE; }
    }
}
