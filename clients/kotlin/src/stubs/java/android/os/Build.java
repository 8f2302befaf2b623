package android.os;

public class Build {
    public static class VERSION {
        public static int SDK_INT;
    }

    public static class VERSION_CODES {
        public static final int P = 28, S = 31, TIRAMISU = 33;
    }
}
