package android.content;

import android.annotation.Nullable;
import android.net.Uri;
import android.os.Bundle;

public class Intent {
    public static final String ACTION_VIEW = "android.intent.action.VIEW";
    public static final String CATEGORY_BROWSABLE = "android.intent.category.BROWSABLE";
    public static final int FLAG_ACTIVITY_CLEAR_TOP = 0x4000000, FLAG_ACTIVITY_NEW_TASK = 0x10000000;
    public String fakeAction, fakeLink, fakePackage, fakeCategory;
    private Bundle extras;

    public Intent() {}
    public Intent(Context context, Class<?> component) {}
    public Intent(String action, Uri link) { fakeAction = action; fakeLink = link.toString(); }
    public Intent setAction(String action) { fakeAction = action; return this; }
    public Intent setPackage(String name) { fakePackage = name; return this; }
    public Intent addCategory(String category) { fakeCategory = category; return this; }
    public Intent addFlags(int flags) { return this; }
    public Intent putExtras(Bundle extras) { this.extras = extras; return this; }
    @Nullable public Bundle getExtras() { return extras; }
}
