package android.content.res;

public class Resources {
    public int getIdentifier(String name, String type, String packageName) { return name.equals("bell") ? 1 : 0; }
}
