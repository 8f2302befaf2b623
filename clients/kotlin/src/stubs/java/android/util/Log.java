package android.util;

import java.util.ArrayList;
import java.util.List;

public final class Log {
    public static final List<String> fakeLines = new ArrayList<>();

    public static int w(String tag, String message, Throwable failure) {
        fakeLines.add(message + ": " + failure + ", " + failure.getCause());
        return 0;
    }
}
