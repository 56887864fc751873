//! A network's program and its maps.

use crate::records::{
    Admitted, AdmittedBytes, Amount, Destination, DestinationBytes, MacBytes, Source, SourceBytes, Traffic,
    mac_key, mac_of,
};
use aya::include_bytes_aligned;
use aya::maps::{HashMap, IterableMap, Map, MapData, MapError, PerCpuArray, PerCpuHashMap, PerCpuValues};
use aya::programs::{ProgramInfo, loaded_programs};
use aya::util::nr_cpus;
use aya_obj::generated::bpf_insn;
use aya_obj::{Map as MapDefinition, Object};
use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;
use swarm_model::MacAddr;
use swarm_netns::{load_classifier, put_entries, read_entries};

static OBJECT: &[u8] = include_bytes_aligned!("../bpf/forward.o");

/// The program's name in the object.
const NAME: &str = "forward";

/// The maximum number of routers and target ports in a filtering program. The frames of any others take the bridge.
const MAX_ADMITTED: u32 = 16_384;

/// The kernel's digest of the program's instructions, known once it has been loaded.
static TAG: OnceLock<u64> = OnceLock::new();

/// Why the program cannot be used. The text is for the user.
#[derive(Debug, thiserror::Error)]
pub enum FastPathError {
    #[error("the kernel rejected the fast path program: {0}")]
    Refused(String),
    #[error("cannot {act} a fast path map: {reason}")]
    Map { act: &'static str, reason: String },
}

/// One network's program, loaded but not necessarily attached to any device.
pub struct Program {
    fd: OwnedFd,
    id: u32,
    sources: HashMap<MapData, u32, SourceBytes>,
    destinations: HashMap<MapData, MacBytes, DestinationBytes>,
    /// The maximum number of destinations that fit.
    room: u32,
    admitted: HashMap<MapData, AdmittedBytes, u8>,
    is_filtered: bool,
    counters: PerCpuArray<MapData, [u64; 2]>,
    received: PerCpuHashMap<MapData, u32, [u64; 2]>,
}

/// A snapshot of the programs that are loaded in the kernel, by ID.
pub struct LoadedPrograms(BTreeMap<u32, ProgramInfo>);

impl LoadedPrograms {
    pub fn read() -> Self {
        // A program that cannot be read was unloaded in the meantime.
        Self(loaded_programs().flatten().map(|info| (info.id(), info)).collect())
    }

    /// Opens a program with its maps. `None` if it is not the one that [`Program::load`] would load.
    pub fn open(&self, id: u32) -> Result<Option<Program>, FastPathError> {
        let Some(info) = self.0.get(&id).filter(|info| Some(&info.tag()) == TAG.get()) else {
            return Ok(None);
        };
        let ids = info.map_ids().map_err(|e| refused(&e))?.unwrap_or_default();
        let mut maps = BTreeMap::new();
        for map_id in ids {
            let map = MapData::from_id(map_id).map_err(|e| cannot("open", e))?;
            let map_info = map.info().map_err(|e| cannot("open", e))?;
            let name = map_info.name_as_str().unwrap_or_default().to_owned();
            maps.insert(name, Map::from_map_data(map).map_err(|e| cannot("open", e))?);
        }
        let fd = info.fd().map_err(|e| refused(&e))?;
        let fd = fd.as_fd().try_clone_to_owned().map_err(|e| refused(&e))?;
        Program::new(fd, id, |name| maps.remove(name)).map(Some)
    }
}

impl Program {
    /// Loads the program with empty maps, so at first it leaves every frame to the bridge. `room`: the maximum number of
    /// destinations. `is_filtered`: it forwards only what [`Self::admit`] allows.
    pub fn load(room: u32, is_filtered: bool) -> Result<Self, FastPathError> {
        let mut object = Object::parse(OBJECT).map_err(|e| refused(&e))?;
        let defined = std::mem::take(&mut object.maps);
        let mut maps = BTreeMap::new();
        for (name, definition) in &defined {
            let max_entries = match name.as_str() {
                "destinations" => room,
                "admitted" if is_filtered => MAX_ADMITTED,
                _ => definition.max_entries(),
            };
            maps.insert(name.as_str(), create_map(name, definition, max_entries)?);
        }
        // The instructions refer to maps by name. Relocation replaces each name with the new map's descriptor.
        let created = defined.iter().filter_map(|(name, definition)| {
            let fd = maps.get(name.as_str())?.fd().as_fd().as_raw_fd();
            Some((name.as_str(), fd, definition))
        });
        let sections = object.functions.keys().map(|(section, _)| *section).collect();
        object.relocate_maps(created, &sections).map_err(|e| refused(&e))?;
        let function =
            object.programs.get(NAME).and_then(|program| object.functions.get(&program.function_key()));
        let instructions: Vec<_> =
            function.ok_or_else(|| missing(NAME))?.instructions.iter().map(encoded).collect();
        let program = load_classifier(&instructions, c"Dual MIT/GPL", NAME).map_err(|e| refused(&e))?;
        TAG.get_or_init(|| program.tag);
        Self::new(program.fd, program.id, |name| Map::from_map_data(maps.remove(name)?).ok())
    }

    fn new(
        fd: OwnedFd,
        id: u32,
        mut take_map: impl FnMut(&str) -> Option<Map>,
    ) -> Result<Self, FastPathError> {
        let mut map = |name| take_map(name).ok_or_else(|| missing(name));
        let destinations: HashMap<MapData, MacBytes, DestinationBytes> =
            map("destinations")?.try_into().map_err(|e| cannot("open", e))?;
        let admitted: HashMap<MapData, AdmittedBytes, u8> =
            map("admitted")?.try_into().map_err(|e| cannot("open", e))?;
        Ok(Self {
            fd,
            id,
            sources: map("sources")?.try_into().map_err(|e| cannot("open", e))?,
            room: destinations.map().info().map_err(|e| cannot("open", e))?.max_entries(),
            destinations,
            // `load` gives this map its full size only in a filtering program. So the size also identifies one that an earlier daemon loaded.
            is_filtered: admitted.map().info().map_err(|e| cannot("open", e))?.max_entries() == MAX_ADMITTED,
            admitted,
            counters: map("counters")?.try_into().map_err(|e| cannot("open", e))?,
            received: map("received")?.try_into().map_err(|e| cannot("open", e))?,
        })
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// The kernel's number for the program, by which a device names it.
    pub fn id(&self) -> u32 {
        self.id
    }

    pub fn room(&self) -> u32 {
        self.room
    }

    /// Allows a device, given by its index, to send past the bridge, and begins to count what it gets.
    pub fn put_source(&mut self, index: u32, source: Source) -> Result<(), FastPathError> {
        let cpus = nr_cpus().map_err(|(_, error)| cannot("write to", error))?;
        let zero_counters =
            PerCpuValues::try_from(vec![[0; 2]; cpus.get() as usize]).map_err(|e| cannot("write to", e))?;
        self.received.insert(&index, zero_counters, 0).map_err(|e| cannot("write to", e))?;
        self.sources.insert(&index, &source.to_bytes(self.is_filtered), 0).map_err(|e| cannot("write to", e))
    }

    pub fn delete_source(&mut self, index: u32) -> Result<(), FastPathError> {
        ignore_missing(self.received.remove(&index))?;
        ignore_missing(self.sources.remove(&index))
    }

    /// True if the map holds exactly this for the device.
    pub fn has_source(&self, index: u32, source: Source) -> bool {
        self.sources.get(&index, 0).is_ok_and(|held| held == source.to_bytes(self.is_filtered))
    }

    pub fn put_destinations(
        &mut self,
        all: impl IntoIterator<Item = (MacAddr, Destination)>,
    ) -> Result<(), FastPathError> {
        let entries = all.into_iter().map(|(mac, to)| (mac_key(mac), to.to_bytes()));
        put_entries(self.destinations.map().fd().as_fd(), entries).map_err(|e| cannot("write to", e))
    }

    pub fn delete_destination(&mut self, mac: MacAddr) -> Result<(), FastPathError> {
        ignore_missing(self.destinations.remove(&mac_key(mac)))
    }

    pub fn destinations(&self) -> Result<BTreeMap<MacAddr, Destination>, FastPathError> {
        let entries = read_entries(self.destinations.map().fd().as_fd()).map_err(|e| cannot("read", e))?;
        Ok(entries.into_iter().map(|(mac, to)| (mac_of(mac), Destination::from_bytes(to))).collect())
    }

    pub fn admit(&mut self, element: Admitted) -> Result<(), FastPathError> {
        self.admitted.insert(&element.to_bytes(), &0, 0).map_err(|e| cannot("write to", e))
    }

    pub fn revoke(&mut self, element: Admitted) -> Result<(), FastPathError> {
        ignore_missing(self.admitted.remove(&element.to_bytes()))
    }

    /// `None` if the program does not filter.
    pub fn admitted(&self) -> Result<Option<Vec<Admitted>>, FastPathError> {
        if !self.is_filtered {
            return Ok(None);
        }
        let elements: Result<Vec<_>, _> =
            self.admitted.keys().map(|key| key.map(Admitted::from_bytes)).collect();
        elements.map(Some).map_err(|e| cannot("read", e))
    }

    /// The traffic that the program has forwarded past the bridge until now.
    pub fn traffic(&self) -> Result<Traffic, FastPathError> {
        let amount_at = |index: u32| {
            self.counters.get(&index, 0).map(|counted| sum(&counted)).map_err(|e| cannot("read", e))
        };
        Ok(Traffic {
            to_other_hosts: amount_at(0)?,
            from_other_hosts: amount_at(1)?,
            within_host: amount_at(2)?,
        })
    }

    /// The traffic that each device has received past the bridge, by its index.
    pub fn received(&self) -> Result<BTreeMap<u32, Amount>, FastPathError> {
        let counted = self.received.iter().map(|entry| entry.map(|(index, counted)| (index, sum(&counted))));
        counted.collect::<Result<_, _>>().map_err(|e| cannot("read", e))
    }
}

/// Creates a map as the object defines it, but with this size.
fn create_map(name: &str, definition: &MapDefinition, max_entries: u32) -> Result<MapData, FastPathError> {
    let resized = MapDefinition::new_from_params(
        definition.map_type(),
        definition.key_size(),
        definition.value_size(),
        max_entries,
        definition.map_flags(),
    );
    MapData::create(resized, name, None).map_err(|e| cannot("create", e))
}

/// An instruction as the kernel reads it.
fn encoded(instruction: &bpf_insn) -> [u8; 8] {
    let registers = instruction.dst_reg() | (instruction.src_reg() << 4);
    let ([a, b], [c, d, e, f]) = (instruction.off.to_ne_bytes(), instruction.imm.to_ne_bytes());
    [instruction.code, registers, a, b, c, d, e, f]
}

fn cannot(act: &'static str, error: impl std::error::Error + 'static) -> FastPathError {
    FastPathError::Map { act, reason: root_cause(&error) }
}

/// The sum of what each CPU has counted: packets and bytes.
fn sum(counted: &[[u64; 2]]) -> Amount {
    let amounts = counted.iter().map(|[packets, bytes]| Amount { packets: *packets, bytes: *bytes });
    amounts.fold(Amount::default(), |sum, amount| sum + amount)
}

fn refused(error: &dyn std::error::Error) -> FastPathError {
    FastPathError::Refused(root_cause(error))
}

fn missing(name: &str) -> FastPathError {
    FastPathError::Refused(format!("it has no {name}"))
}

/// An entry that does not exist counts as deleted.
fn ignore_missing(deleted: Result<(), MapError>) -> Result<(), FastPathError> {
    match deleted {
        Err(MapError::KeyNotFound | MapError::ElementNotFound) => Ok(()),
        Err(MapError::SyscallError(error)) if error.io_error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(|e| cannot("write to", e)),
    }
}

/// The innermost error, which is the kernel's response. The errors that wrap it name system calls, and contain the
/// verifier's log.
fn root_cause(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.last().unwrap_or(error).to_string()
}
