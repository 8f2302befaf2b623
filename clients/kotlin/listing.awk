# Prints the app that the manual's "First notification" lists, and fails if that section has more than 25 lines of code.
# The app's listing is the one that begins with an import.
BEGIN { print "package example" }
/^## / { is_wanted = $0 == "## First notification" }
!is_wanted { next }
/^```/ { language = language ? "" : substr($0, 4); is_app = 0; next }
language == "kotlin" && /^import / { is_app = was_found = 1 }
language && language != "sh" && NF { lines++ }
is_app { print }
END {
    print "object R { object drawable { const val bell = 1 } }"
    if (was_found && lines <= 25) exit
    print FILENAME ": the first notification needs an app in at most 25 lines, and has " lines >"/dev/stderr"
    exit 1
}
