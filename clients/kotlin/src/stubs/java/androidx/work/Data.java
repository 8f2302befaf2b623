package androidx.work;

import android.annotation.Nullable;
import java.util.HashMap;
import java.util.Map;

public final class Data {
    private final Map<String, String> values = new HashMap<>();

    @Nullable public String getString(String key) { return values.get(key); }

    public static final class Builder {
        private final Data built = new Data();

        public Builder putString(String key, String value) { built.values.put(key, value); return this; }
        public Data build() { return built; }
    }
}
