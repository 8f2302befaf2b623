package android.graphics;

import android.annotation.Nullable;

/** Reads a decimal number as a square image of that size. */
public class BitmapFactory {
    public static class Options {
        public boolean inJustDecodeBounds;
        public int inSampleSize, outWidth, outHeight;
    }

    @Nullable public static Bitmap decodeByteArray(byte[] data, int offset, int length, Options options) {
        String text = new String(data, offset, length).trim();
        options.outWidth = options.outHeight = text.matches("[0-9]+") ? Integer.parseInt(text) : -1;
        if (options.inJustDecodeBounds || options.outWidth < 0) return null;
        Bitmap bitmap = new Bitmap();
        bitmap.fakeSide = options.outWidth / options.inSampleSize;
        return bitmap;
    }
}
