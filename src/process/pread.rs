//! Passes the program's calls of `pread` to [`read_at`]. `build.rs` tells the linker to redirect them here.
#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};
use std::os::fd::BorrowedFd;
use std::{io, slice};

use ombak::internals::disk_reads::read_at;

unsafe extern "C" {
    fn __real_pread64(file: c_int, buffer: *mut c_void, length: usize, offset: i64) -> isize;
}

/// # Safety
/// As for `pread`, the buffer must have room for `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pread64(file: c_int, buffer: *mut c_void, length: usize, offset: i64) -> isize {
    if file < 0 || buffer.is_null() || offset < 0 {
        // SAFETY: the arguments are those of the caller.
        return unsafe { __real_pread64(file, buffer, length, offset) };
    }
    let read_from_disk = |buffer: &mut [u8]| {
        // SAFETY: the pointer and the length belong to one slice.
        let read = unsafe { __real_pread64(file, buffer.as_mut_ptr().cast(), buffer.len(), offset) };
        usize::try_from(read).map_err(|_| io::Error::last_os_error())
    };
    // SAFETY: the caller keeps the file open, and lends the buffer, until this call returns.
    let (file, buffer) = unsafe { (BorrowedFd::borrow_raw(file), slice::from_raw_parts_mut(buffer.cast(), length)) };
    match read_at(file, buffer, offset.cast_unsigned(), read_from_disk) {
        Ok(length) => length.cast_signed(),
        Err(error) => {
            // SAFETY: each thread has its own `errno`.
            unsafe { *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO) };
            -1
        }
    }
}
