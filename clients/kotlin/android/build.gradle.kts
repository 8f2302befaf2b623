// A module for an app's own build, which selects the version of the Android Gradle plugin: 9 or later.
plugins {
    id("com.android.library")
}

android {
    namespace = "carillon.android"
    compileSdk = 37
    defaultConfig.minSdk = 26
    // In a library, `sourceSets.getByName` outside this block throws a ClassCastException.
    sourceSets {
        getByName("main") { kotlin.directories += "../src/main/kotlin" }
    }
}

dependencies {
    api("com.google.firebase:firebase-messaging:26.0.3")
    implementation("androidx.work:work-runtime:2.12.0")
}
