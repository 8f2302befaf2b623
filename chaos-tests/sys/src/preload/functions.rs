//! The exported replacements of the C functions. Their added behaviour is in `disk.rs` and `clock.rs`.

use std::ffi::{c_char, c_int, c_long, c_void};

use super::{Next, clock, clock::Time, disk};

const HERE: c_int = -100;

/// Within a body `$next` calls the function that ours took the place of.
macro_rules! functions {
    ($next:ident; $(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        #[cfg_attr(preload, unsafe(no_mangle))]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            static NEXT: Next = Next::new(concat!(stringify!($name), "\0"));
            // SAFETY: the C library's function of this name has this signature. Where C has a variable number of arguments,
            // they are passed alike, and what a caller left out is not looked at.
            let next = unsafe {
                std::mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $result>(NEXT.find())
            };
            // SAFETY: our caller promised what that function asks for.
            let $next = |$($argument: $type),*| unsafe { next($($argument),*) };
            $body
        }
    )*};
}

/// `O_CREAT` and `O_TMPFILE`: the flags with which `open` takes a mode.
const TAKES_MODE: c_int = 0o100 | 0o20_000_000;

/// The standard library calls this function, so the compiler requires its exact signature.
#[cfg_attr(preload, unsafe(no_mangle))]
unsafe extern "C" fn open(path: *const c_char, flags: c_int, mut rest: ...) -> c_int {
    // SAFETY: a caller passes a mode with these flags, and `open64` is the same function on 64-bit Linux.
    unsafe { open64(path, flags, if flags & TAKES_MODE == 0 { 0 } else { rest.next_arg() }) }
}

functions! { next;
    fn open64(path: *const c_char, flags: c_int, mode: c_int) -> c_int {
        disk::open_file(HERE, path, flags, || next(path, flags, mode))
    }
    fn openat(at: c_int, path: *const c_char, flags: c_int, mode: c_int) -> c_int {
        disk::open_file(at, path, flags, || next(at, path, flags, mode))
    }
    fn openat64(at: c_int, path: *const c_char, flags: c_int, mode: c_int) -> c_int {
        disk::open_file(at, path, flags, || next(at, path, flags, mode))
    }
    fn close(fd: c_int) -> c_int {
        disk::forget(fd);
        next(fd)
    }
    fn fclose(stream: *mut c_void) -> c_int {
        disk::forget(descriptor(stream));
        next(stream)
    }
    fn closedir(directory: *mut c_void) -> c_int {
        disk::forget(descriptor_of_directory(directory));
        next(directory)
    }
    fn dup(fd: c_int) -> c_int {
        disk::double(fd, next(fd))
    }
    fn dup2(fd: c_int, new: c_int) -> c_int {
        disk::double(fd, next(fd, new))
    }
    fn fcntl(fd: c_int, command: c_int, argument: c_long) -> c_int {
        let result = next(fd, command, argument);
        if matches!(command, DOUBLE | DOUBLE_CLOSED_ON_EXEC) { disk::double(fd, result) } else { result }
    }

    fn read(fd: c_int, into: *mut c_void, len: usize) -> isize {
        disk::read(fd, || next(fd, into, len))
    }
    fn pread(fd: c_int, into: *mut c_void, len: usize, offset: i64) -> isize {
        disk::read(fd, || next(fd, into, len, offset))
    }
    fn pread64(fd: c_int, into: *mut c_void, len: usize, offset: i64) -> isize {
        disk::read(fd, || next(fd, into, len, offset))
    }
    fn fread_unlocked(into: *mut c_void, size: usize, count: usize, stream: *mut c_void) -> usize {
        // Fewer than asked for, and not at the end: that is how it tells of an error.
        let read: isize = disk::read(descriptor(stream), || next(into, size, count, stream).cast_signed());
        read.max(0).cast_unsigned()
    }

    fn write(fd: c_int, bytes: *const c_void, len: usize) -> isize {
        disk::write(fd, None, || next(fd, bytes, len))
    }
    fn writev(fd: c_int, parts: *const c_void, count: c_int) -> isize {
        disk::write(fd, None, || next(fd, parts, count))
    }
    fn pwrite(fd: c_int, bytes: *const c_void, len: usize, offset: i64) -> isize {
        disk::write(fd, Some(offset), || next(fd, bytes, len, offset))
    }
    fn pwrite64(fd: c_int, bytes: *const c_void, len: usize, offset: i64) -> isize {
        disk::write(fd, Some(offset), || next(fd, bytes, len, offset))
    }
    fn copy_file_range(from: c_int, at: *mut i64, to: c_int, to_at: *mut i64, len: usize, flags: c_int) -> isize {
        disk::copy(to, || next(from, at, to, to_at, len, flags))
    }
    fn sendfile64(to: c_int, from: c_int, at: *mut i64, len: usize) -> isize {
        disk::copy(to, || next(to, from, at, len))
    }

    fn fsync(fd: c_int) -> c_int {
        disk::sync(fd, || next(fd))
    }
    fn fdatasync(fd: c_int) -> c_int {
        disk::sync(fd, || next(fd))
    }
    fn ftruncate(fd: c_int, len: i64) -> c_int {
        disk::truncate(fd, len, || next(fd, len))
    }
    fn ftruncate64(fd: c_int, len: i64) -> c_int {
        disk::truncate(fd, len, || next(fd, len))
    }
    fn fallocate(fd: c_int, mode: c_int, offset: i64, len: i64) -> c_int {
        disk::reserve(fd, || next(fd, mode, offset, len))
    }

    fn mkdir(path: *const c_char, mode: c_int) -> c_int {
        disk::make_directory(path, || next(path, mode))
    }
    fn link(from: *const c_char, to: *const c_char) -> c_int {
        disk::link((HERE, from), (HERE, to), || next(from, to))
    }
    fn linkat(from_at: c_int, from: *const c_char, to_at: c_int, to: *const c_char, flags: c_int) -> c_int {
        disk::link((from_at, from), (to_at, to), || next(from_at, from, to_at, to, flags))
    }
    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        disk::rename(from, to, || next(from, to))
    }
    fn unlink(path: *const c_char) -> c_int {
        disk::remove(HERE, path, || next(path))
    }
    fn rmdir(path: *const c_char) -> c_int {
        disk::remove(HERE, path, || next(path))
    }
    fn unlinkat(at: c_int, path: *const c_char, flags: c_int) -> c_int {
        disk::remove(at, path, || next(at, path, flags))
    }

    fn clock_gettime(clock: c_int, now: *mut Time) -> c_int {
        clock::read(clock, now, || next(clock, now))
    }
    fn gettimeofday(now: *mut Time, zone: *mut c_void) -> c_int {
        clock::read_us(now, next(now, zone))
    }
    fn time(place: *mut i64) -> i64 {
        clock::read_s(place, next(place))
    }
    fn pthread_cond_timedwait(condition: *mut c_void, mutex: *mut c_void, end: *const Time) -> c_int {
        next(condition, mutex, &clock::until(end))
    }
    fn syscall(number: c_long, a: c_long, b: c_long, c: c_long, d: c_long, e: c_long, f: c_long) -> c_long {
        let until = clock::futex_until(number, b, d);
        let d = until.as_ref().map_or(d, |until| std::ptr::from_ref(until).expose_provenance() as c_long);
        next(number, a, b, c, d, e, f)
    }
}

/// Of `fcntl`.
const DOUBLE: c_int = 0;
const DOUBLE_CLOSED_ON_EXEC: c_int = 1030;

unsafe extern "C" {
    fn fileno(stream: *mut c_void) -> c_int;
    fn dirfd(directory: *mut c_void) -> c_int;
}

fn descriptor(stream: *mut c_void) -> c_int {
    // SAFETY: the caller gave an open stream to the function that ours took the place of.
    unsafe { fileno(stream) }
}

fn descriptor_of_directory(directory: *mut c_void) -> c_int {
    // SAFETY: as with streams.
    unsafe { dirfd(directory) }
}
