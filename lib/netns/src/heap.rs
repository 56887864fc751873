//! Makes glibc's allocator return freed memory, and asks it what is in use. With another C library, these functions do nothing.
//!
//! By default, each thread that ever blocks gets an arena, up to eight per core, and each arena keeps the most that it has ever held. A
//! daemon would therefore grow with every deploy, backup and volume move.
#![allow(unsafe_code, reason = "no safe wrapper has the settings of malloc")]

#[cfg(target_env = "gnu")]
use nix::libc;

/// Call this before the process starts a thread.
pub fn limit_heap_arenas() {
    #[cfg(target_env = "gnu")]
    {
        // One for the main thread, and one for each thread of the runtime.
        let arenas = std::thread::available_parallelism().map_or(1, usize::from) + 1;
        let settings = [
            (libc::M_ARENA_MAX, arenas.try_into().unwrap_or(0)),
            // Unless they are set, both thresholds rise with the largest block that has been freed.
            (libc::M_MMAP_THRESHOLD, 4 << 20),
            (libc::M_TRIM_THRESHOLD, 1 << 20),
        ];
        for (setting, value) in settings {
            // SAFETY: the call takes no pointer, and ignores an invalid value.
            unsafe { libc::mallopt(setting, value) };
        }
    }
}

/// Returns the free pages between used ones to the kernel. Blocks, and locks one arena at a time.
pub fn trim_heap() {
    // SAFETY: the call takes no pointer, and touches only free memory.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The bytes that the program has allocated and not freed. Blocks, and locks one arena at a time.
#[cfg(target_env = "gnu")]
pub fn heap_bytes_in_use() -> Option<u64> {
    // `mallinfo2` counts beyond 4 GiB, but the oldest glibc that the packages support lacks it.
    // SAFETY: the call takes no pointer, and only reads the allocator's records.
    let counts = unsafe { libc::mallinfo() };
    Some(u64::from(counts.uordblks.cast_unsigned()) + u64::from(counts.hblkhd.cast_unsigned()))
}

#[cfg(not(target_env = "gnu"))]
pub fn heap_bytes_in_use() -> Option<u64> {
    None
}

#[cfg(all(test, target_env = "gnu"))]
#[test]
fn small_and_mapped_blocks_count_until_they_are_freed() {
    const MIB: u64 = 1 << 20;
    let before = heap_bytes_in_use().unwrap();
    let blocks = std::hint::black_box((vec![vec![1u8; 1024]; 64 * 1024], vec![1u8; 64 << 20]));
    assert!(heap_bytes_in_use().unwrap() > before + 120 * MIB);
    drop(blocks);
    assert!(heap_bytes_in_use().unwrap() < before + 8 * MIB);
}
