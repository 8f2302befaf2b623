package android.content.pm;

import android.annotation.Nullable;
import android.os.Bundle;

public class ApplicationInfo {
    @Nullable public Bundle metaData;
}
