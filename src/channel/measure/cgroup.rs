//! Reads the CPU quota of this process from its cgroup, version 1 or 2.
//!
//! `std::thread::available_parallelism` reads the same files, but rounds to whole cores. By that
//! number, a container that is throttled at half a core would seem half idle.

use std::path::{Path, PathBuf};

/// Returns the content of a file, or `None` if it cannot be read.
type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

#[derive(Clone, Copy, Debug)]
enum Version {
    V1,
    V2,
}

/// The cgroup of this process, in the hierarchy that has the CPU controller.
#[derive(Debug)]
struct Cgroup {
    version: Version,
    path: PathBuf,
}

/// Returns how many cores this process may use, or `None` if it has no quota.
pub(super) fn cpu_limit(read: ReadFile<'_>) -> Option<f64> {
    let cgroup = Cgroup::parse(&read(Path::new("/proc/self/cgroup"))?)?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let directories = mounts.lines().find_map(|mount| cgroup.directories(mount))?;
    // The quota of an ancestor, such as a pod or a systemd slice, limits all that is below it.
    let quota = directories
        .iter()
        .filter_map(|directory| read_quota(cgroup.version, directory, read))
        .min_by(f64::total_cmp)?;
    Some(affinity_cores(read).map_or(quota, |cores| quota.min(cores)))
}

impl Cgroup {
    /// Parses lines of the form `id:controllers:path`.
    fn parse(memberships: &str) -> Option<Self> {
        let find = |version, is_wanted: fn(&str) -> bool| {
            memberships.lines().find_map(|line| {
                let (_id, rest) = line.split_once(':')?;
                let (controllers, path) = rest.split_once(':')?;
                let path = PathBuf::from(path);
                is_wanted(controllers).then_some(Self { version, path })
            })
        };
        // A system can mount both versions. Version 2 then lacks the controllers of version 1.
        find(Version::V1, lists_cpu).or_else(|| find(Version::V2, str::is_empty))
    }

    /// Returns the directories of this cgroup and of its visible ancestors, if the given line of
    /// `mountinfo` mounts them.
    fn directories(&self, mount: &str) -> Option<Vec<PathBuf>> {
        let (location, file_system) = mount.split_once(" - ")?;
        let mut file_system = file_system.split(' ');
        let kind = file_system.next()?;
        let options = file_system.nth(1)?;
        let has_controller = match self.version {
            Version::V1 => kind == "cgroup" && lists_cpu(options),
            Version::V2 => kind == "cgroup2",
        };
        if !has_controller {
            return None;
        }

        // A container often mounts only its own part of the hierarchy.
        let mut location = location.split(' ');
        let mounted_part = unescape(location.nth(3)?);
        let mount_point = unescape(location.next()?);
        let ancestors = self.path.strip_prefix(mounted_part).ok()?.ancestors();
        Some(ancestors.map(|path| mount_point.join(path)).collect())
    }
}

fn lists_cpu(controllers: &str) -> bool {
    controllers.split(',').any(|name| name == "cpu")
}

/// Decodes a path from `mountinfo`, which writes spaces and backslashes as octal escapes.
fn unescape(path: &str) -> PathBuf {
    path.replace(r"\040", " ").replace(r"\134", r"\").into()
}

/// Returns the quota of one cgroup, in cores.
fn read_quota(version: Version, directory: &Path, read: ReadFile<'_>) -> Option<f64> {
    // A cgroup without a quota has `max` or `-1` in its place, and neither parses.
    let cores = |quota: &str, period: &str| {
        let quota: u64 = quota.trim().parse().ok()?;
        let period: u64 = period.trim().parse().ok()?;
        (quota > 0 && period > 0).then(|| quota as f64 / period as f64)
    };
    match version {
        Version::V1 => {
            let quota = read(&directory.join("cpu.cfs_quota_us"))?;
            let period = read(&directory.join("cpu.cfs_period_us"))?;
            cores(&quota, &period)
        }
        Version::V2 => {
            let max = read(&directory.join("cpu.max"))?;
            let (quota, period) = max.split_once(' ')?;
            cores(quota, period)
        }
    }
}

/// Counts the cores in the affinity mask, which is hexadecimal with commas between its words.
fn affinity_cores(read: ReadFile<'_>) -> Option<f64> {
    let status = read(Path::new("/proc/self/status"))?;
    let mut lines = status.lines();
    let mask = lines.find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    let digits = mask.chars().filter_map(|digit| digit.to_digit(16));
    let cores: u32 = digits.map(u32::count_ones).sum();
    (cores > 0).then_some(cores.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2_MOUNTS: &str = "22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
        30 22 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    /// Returns the result of `cpu_limit` for a simulated process that may run on six cores. `files`
    /// has the paths, relative to `/sys/fs/cgroup`, and the contents of its cgroup files.
    fn limit(memberships: &str, mounts: &str, files: &[(&str, &str)]) -> Option<f64> {
        cpu_limit(&|path| {
            let content = match path.to_str()? {
                "/proc/self/cgroup" => memberships,
                "/proc/self/mountinfo" => mounts,
                "/proc/self/status" => {
                    "Cpus_allowed:\t03,000000f0\nCpus_allowed_list:\t4-7,32-33\n"
                }
                _ => {
                    let name = path.strip_prefix("/sys/fs/cgroup").ok()?;
                    files.iter().find(|file| Path::new(file.0) == name)?.1
                }
            };
            Some(content.to_owned())
        })
    }

    fn container_limit(cpu_max: &str) -> Option<f64> {
        limit("0::/\n", V2_MOUNTS, &[("cpu.max", cpu_max)])
    }

    #[test]
    fn fractional_quota_is_not_rounded() {
        assert_eq!(container_limit("50000 100000\n"), Some(0.5));
        assert_eq!(container_limit("30000 20000\n"), Some(1.5));
    }

    #[test]
    fn quota_is_capped_by_the_affinity_mask() {
        assert_eq!(container_limit("1600000 100000\n"), Some(6.0));
    }

    #[test]
    fn missing_or_invalid_quota_is_no_limit() {
        for cpu_max in ["max 100000\n", "", "50000\n", "50000 0\n", "NaN 1\n"] {
            assert_eq!(container_limit(cpu_max), None, "{cpu_max}");
        }
        assert_eq!(cpu_limit(&|_| None), None);
    }

    #[test]
    fn smallest_quota_of_the_ancestors_applies() {
        let files = [
            ("pods/cpu.max", "400000 100000\n"),
            ("pods/a/cpu.max", "25000 100000\n"),
            ("pods/a/cri:broker/cpu.max", "max 100000\n"),
            ("pods/b/cpu.max", "10000 100000\n"),
        ];
        let found = limit("0::/pods/a/cri:broker\n", V2_MOUNTS, &files);
        assert_eq!(found, Some(0.25));
    }

    #[test]
    fn version_1_is_found_in_a_container_that_mounts_only_its_own_cgroup() {
        let memberships = "5:cpuset:/\n4:cpu,cpuacct:/my\\x2dapp/7\n0::/\n";
        let mounts = "40 36 0:30 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n\
            41 36 0:31 / /sys/fs/cgroup/cpuset ro - cgroup cgroup rw,cpuset\n\
            42 36 0:32 /my\\134x2dapp/7 /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu,cpuacct\n";
        for (quota, expected) in [("250000\n", Some(2.5)), ("-1\n", None)] {
            let files = [
                ("cpu/cpu.cfs_quota_us", quota),
                ("cpu/cpu.cfs_period_us", "100000\n"),
            ];
            assert_eq!(limit(memberships, mounts, &files), expected);
        }
    }
}
