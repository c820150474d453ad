//! Detects network file systems, on which locks are not reliable.

pub(super) use platform::network_file_system;

#[cfg(any(target_os = "linux", target_os = "android"))]
mod platform {
    use std::fs::File;
    use std::io;

    use rustix::fs::fstatfs;

    /// The magic numbers of network file systems (`statfs(2)`). Their locks may cover one machine
    /// only, or end silently when the connection breaks.
    const NETWORK_FILE_SYSTEMS: &[(u32, &str)] = &[
        (0x6969, "NFS"),
        (0x517B, "SMB"),
        (0xFF53_4D42, "SMB"),
        (0xFE53_4D42, "SMB"),
        (0x5346_414F, "AFS"),
        (0x00C3_6400, "Ceph"),
        (0x0BD0_0BD0, "Lustre"),
    ];

    /// Returns the name of the file system if it is in `NETWORK_FILE_SYSTEMS`.
    pub(in crate::coordination::lease) fn network_file_system(
        folder: &File,
    ) -> io::Result<Option<&'static str>> {
        let kind = fstatfs(folder)?.f_type;
        let found = NETWORK_FILE_SYSTEMS
            .iter()
            .find(|(magic, _)| has_magic(kind.into(), *magic));
        Ok(found.map(|(_, name)| *name))
    }

    /// Compares the lower 32 bits. The type of `f_type` depends on the platform and may be signed.
    fn has_magic(kind: i128, magic: u32) -> bool {
        kind & 0xFFFF_FFFF == i128::from(magic)
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn local_disk_is_not_a_network_file_system() {
            let folder = File::open(std::env::temp_dir()).unwrap();
            assert_eq!(network_file_system(&folder).unwrap(), None);
        }

        #[test]
        fn signed_and_unsigned_magic_numbers_match() {
            for (magic, _) in NETWORK_FILE_SYSTEMS {
                let signed = i128::from(i32::from_ne_bytes(magic.to_ne_bytes()));
                assert!(has_magic(signed, *magic) && has_magic(i128::from(*magic), *magic));
                assert!(!has_magic(signed, magic + 1));
            }
            assert!(has_magic(rustix::fs::NFS_SUPER_MAGIC.into(), 0x6969));
        }
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
mod platform {
    use std::fs::File;
    use std::io;

    /// Returns `None`, because the file system cannot be detected on this platform.
    #[expect(clippy::unnecessary_wraps, reason = "same signature as on Linux")]
    pub(in crate::coordination::lease) fn network_file_system(
        _folder: &File,
    ) -> io::Result<Option<&'static str>> {
        Ok(None)
    }
}
