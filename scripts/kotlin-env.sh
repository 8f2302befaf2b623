# shellcheck shell=bash
# Sourced before kotlinc, ktlint or java: selects those that scripts/setup.sh has installed, if any.

kotlin_tools=${CARILLON_CACHE:-$HOME/.cache/carillon}/kotlin
if [ -d "$kotlin_tools" ]; then
  export CONDA_PREFIX=$kotlin_tools JAVA_HOME=$kotlin_tools/lib/jvm PATH=$kotlin_tools/bin:$PATH
fi
