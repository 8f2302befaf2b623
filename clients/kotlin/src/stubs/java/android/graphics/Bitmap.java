package android.graphics;

public final class Bitmap {
    public int fakeSide;
}
