# Builds the library with kotlinc. The default paths are those of Debian's libandroid-json-java and junit4.
JSON_JAR ?= /usr/share/java/com.android.json.jar
JUNIT_JAR ?= /usr/share/java/junit4.jar

# Java 8's classes and an older Kotlin, so that apps need no recent toolchain.
KOTLINC := kotlinc -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Werror -Xjdk-release=8 -language-version 2.1
JAVA := java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp build/carillon.jar:build/tests.jar:build/stubs.jar:$(JSON_JAR):$(JUNIT_JAR)
MAIN := src/main/kotlin/carillon
ANDROID := android/src/main/kotlin/carillon/android
STUBS := $(shell find src/stubs/java)
TEST := src/test/kotlin/carillon
TESTS := $(wildcard $(TEST)/*.kt $(TEST)/android/*.kt)

.PHONY: test driver
.DELETE_ON_ERROR:

# scripts/setup.sh names the version of kotlinc.
build/carillon.jar: Makefile $(wildcard ../../scripts/setup.sh) $(MAIN) $(wildcard $(MAIN)/*.kt)
	$(KOTLINC) -Xexplicit-api=strict -module-name carillon -cp $(JSON_JAR) -d $@ $(MAIN)

build/stubs.jar: Makefile $(STUBS)
	rm -rf build/stubs
	javac -J-XX:TieredStopAtLevel=1 -Werror -Xlint:-options --release 8 -d build/stubs $(filter %.java,$^)
	jar --create --file $@ -C build/stubs .

build/Listing.kt: ../../docs/devices/android.md listing.awk
	mkdir -p build
	awk -f listing.awk $< >$@

# The Android layer and the manual's listing are compiled with the tests, which saves a start of kotlinc.
build/tests.jar: build/carillon.jar build/stubs.jar build/Listing.kt $(ANDROID) $(wildcard $(ANDROID)/*.kt) $(TEST) $(TEST)/android $(TESTS)
	$(KOTLINC) -include-runtime -no-reflect -Xfriend-paths=$< -cp $<:build/stubs.jar:$(JSON_JAR):$(JUNIT_JAR) -d $@ \
	  $(ANDROID) $(TEST) build/Listing.kt

test: build/tests.jar
	$(JAVA) org.junit.runner.JUnitCore $(subst /,.,$(patsubst $(TEST)/%.kt,carillon/%,$(filter %Test.kt,$(TESTS))))

# Prints the command that starts the suite's driver in this directory.
driver: build/tests.jar
	@echo $(JAVA) carillon.DriverKt
