//! Keeps the static program from loading the host's shared libraries. They belong to another glibc, and may crash it.
#![allow(unsafe_code)]

use std::env;
use std::ffi::{c_char, c_int};

unsafe extern "C" {
    /// Replaces a line of `/etc/nsswitch.conf`, for this process. Glibc declares it in `nss.h`.
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
}

/// Does nothing in a program that is linked dynamically. It must be called before the first thread starts.
pub fn prepare() {
    if !cfg!(target_feature = "crt-static") {
        return;
    }
    // SAFETY: the texts end with a zero, and no other thread reads the environment or looks up a name.
    unsafe {
        // These services are part of glibc since version 2.34. The calls fail only for an unknown database.
        __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr());
        __nss_configure_lookup(c"passwd".as_ptr(), c"files".as_ptr());
        // The host's file is for the host's OpenSSL, and may name its providers.
        if env::var_os("OPENSSL_CONF").is_none() {
            env::set_var("OPENSSL_CONF", "/dev/null");
        }
        // OpenSSL knows only where Debian keeps the authorities.
        if ["SSL_CERT_FILE", "SSL_CERT_DIR"].iter().all(|name| env::var_os(name).is_none()) {
            openssl_probe::try_init_openssl_env_vars();
        }
    }
}
