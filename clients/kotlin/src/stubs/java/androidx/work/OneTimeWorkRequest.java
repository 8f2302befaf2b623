package androidx.work;

public final class OneTimeWorkRequest {
    public Class<? extends ListenableWorker> fakeWorker;
    public Data fakeInput;
    public boolean fakeIsExpedited;

    public static final class Builder {
        private final OneTimeWorkRequest built = new OneTimeWorkRequest();

        public Builder(Class<? extends ListenableWorker> worker) { built.fakeWorker = worker; }
        public Builder setConstraints(Constraints constraints) { return this; }
        public Builder setInputData(Data input) { built.fakeInput = input; return this; }
        public Builder setExpedited(OutOfQuotaPolicy policy) { built.fakeIsExpedited = true; return this; }
        public OneTimeWorkRequest build() { return built; }
    }
}
