//! Resource limits and reservations.

use alloc::string::String;
use alloc::vec::Vec;

crate::object! {
    Resources {
        limits: Amounts = "Limits",
        reservations: Amounts = "Reservations",
        /// In addition to the memory limit; -1 for unlimited.
        swap_bytes: Option<i64> = "SwapBytes",
        /// From 0 to 100; -1 for the default.
        memory_swappiness: Option<i64> = "MemorySwappiness",
    }

    /// 0 means no limit or no reservation.
    Amounts {
        nano_cpus: u64 = "NanoCPUs",
        memory_bytes: u64 = "MemoryBytes",
        /// Only for limits.
        pids: i64 = "Pids",
        /// Only for reservations.
        generic: Vec<GenericResource> = "GenericResources",
    }

    GenericResource {
        named: Option<NamedResource> = "NamedResourceSpec",
        discrete: Option<DiscreteResource> = "DiscreteResourceSpec",
    }

    NamedResource {
        kind: String = "Kind",
        value: String = "Value",
    }

    DiscreteResource {
        kind: String = "Kind",
        value: i64 = "Value",
    }
}

/// The count that asks the engine for all GPUs of its host.
pub const ALL_GPUS: i64 = -1;

/// The kind of a generic resource is free text. It means a GPU if it contains `gpu`, as in `NVIDIA-GPU`.
pub fn is_gpu(kind: &str) -> bool {
    kind.to_ascii_lowercase().contains("gpu")
}

impl Amounts {
    /// The number of GPUs, or [`ALL_GPUS`].
    pub fn gpus(&self) -> i64 {
        let named = self
            .generic
            .iter()
            .flat_map(|resource| &resource.named)
            .filter(|resource| is_gpu(&resource.kind));
        let discrete = self
            .generic
            .iter()
            .flat_map(|resource| &resource.discrete)
            .filter(|resource| is_gpu(&resource.kind));
        let counts = named.map(|_| 1).chain(discrete.map(|resource| resource.value));
        match counts.clone().any(|count| count == ALL_GPUS) {
            true => ALL_GPUS,
            false => counts.map(|count| count.max(0)).fold(0, i64::saturating_add),
        }
    }
}
