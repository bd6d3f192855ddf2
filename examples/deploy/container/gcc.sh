#!/bin/sh
# Installs GCC 16 from conda-forge with micromamba, for a Debian that has an older compiler: gcc.sh DIRECTORY
# With DIRECTORY/bin first on PATH, gcc uses Debian's headers and libraries, and its programs need nothing from DIRECTORY.
set -eu
to=$(realpath -m "${1:?a directory is required}")
machine=$(uname -m)
platform=linux-$(echo "$machine" | sed 's/x86_64/64/')

# The dependencies are left out, because their glibc, zlib and zstd would hide Debian's.
micromamba create -q -y -p "$to/conda" --override-channels -c conda-forge --no-deps \
    "gcc_impl_$platform=16" "libgcc-devel_$platform=16" libgcc=16 libsanitizer=16 libstdcxx=16 \
    "binutils_impl_$platform" "ld_impl_$platform"

# The packaged specs give every program a run path. These give one only to programs with sanitizers, and add Debian's
# folders for the architecture to the search paths.
cd "$to/conda/lib/gcc/$machine-conda-linux-gnu"/16.*
rm specs
cat builtin.specs - >specs <<END
*multilib:
.:../lib:$machine-linux-gnu ;

*link:
+ %{fsanitize=*:-rpath $to/conda/lib}

END

mkdir -p "$to/bin"
cat >"$to/bin/gcc" <<END
#!/bin/sh
exec '$to/conda/bin/$machine-conda-linux-gnu-gcc' --sysroot=/ "\$@"
END
chmod +x "$to/bin/gcc"
for tool in gcc-ar gcov; do
    ln -sf "../conda/bin/$machine-conda-linux-gnu-$tool" "$to/bin/$tool"
done
