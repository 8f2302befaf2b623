package android.os;

import android.annotation.Nullable;
import java.util.HashMap;
import java.util.Map;

public final class Bundle {
    public final Map<String, Object> fakeValues = new HashMap<>();

    @Nullable public String getString(String key) { return (String) fakeValues.get(key); }
    public void putString(String key, String value) { fakeValues.put(key, value); }
    public boolean getBoolean(String key) { return Boolean.TRUE.equals(fakeValues.get(key)); }
    public void putBoolean(String key, boolean value) { fakeValues.put(key, value); }
}
