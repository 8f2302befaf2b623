# Builds the library with kotlinc. The default paths are those of Debian's libandroid-json-java and junit4.
JSON_JAR ?= /usr/share/java/com.android.json.jar
JUNIT_JAR ?= /usr/share/java/junit4.jar

# Java 8's classes and an older Kotlin, so that apps need no recent toolchain.
KOTLINC := kotlinc -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Werror -Xjdk-release=8 -language-version 2.1
JAVA := java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp build/carillon.jar:build/tests.jar:$(JSON_JAR):$(JUNIT_JAR)
MAIN := src/main/kotlin/carillon
TEST := src/test/kotlin/carillon

.PHONY: test driver
.DELETE_ON_ERROR:

# scripts/setup.sh names the version of kotlinc.
build/carillon.jar: Makefile $(wildcard ../../scripts/setup.sh) $(MAIN) $(wildcard $(MAIN)/*.kt)
	$(KOTLINC) -Xexplicit-api=strict -module-name carillon -cp $(JSON_JAR) -d $@ $(MAIN)

build/tests.jar: build/carillon.jar $(TEST) $(wildcard $(TEST)/*.kt)
	$(KOTLINC) -include-runtime -no-reflect -Xfriend-paths=$< -cp $<:$(JSON_JAR):$(JUNIT_JAR) -d $@ $(TEST)

test: build/tests.jar
	$(JAVA) org.junit.runner.JUnitCore $(patsubst $(TEST)/%.kt,carillon.%,$(wildcard $(TEST)/*Test.kt))

# Prints the command that starts the suite's driver in this directory.
driver: build/tests.jar
	@echo $(JAVA) carillon.DriverKt
