//! Reads machine-wide counters: the CPU time of other processes, and the kernel's memory.

use std::fs;

use rustix::param::{clock_ticks_per_second, page_size};

/// The CPU times are totals since boot; the memory is the current value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Machine {
    /// The total time of all CPUs, including idle time.
    pub(crate) cpu_s: f64,
    /// The time that processes used or the hypervisor gave to other machines. Interrupts are excluded, because on
    /// loopback they are work for the server and the harness.
    pub(crate) taken_s: f64,
    /// The memory of kernel objects, including sockets, and of TCP buffers.
    pub(crate) kernel_kib: u64,
}

impl Machine {
    pub(crate) fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let (ticks, taken) = times(&read("/proc/stat"));
        let per_second = clock_ticks_per_second() as f64;
        let pages = buffered_pages(&read("/proc/net/sockstat"));
        Self {
            cpu_s: ticks as f64 / per_second,
            taken_s: taken as f64 / per_second,
            kernel_kib: kib(&read("/proc/meminfo"), "Slab:") + pages * page_size() as u64 / 1024,
        }
    }
}

/// Returns the value of a line such as `Slab:  123 kB`, or 0 if the line is missing.
pub(super) fn kib(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// Returns the total ticks of all CPUs, and the ticks that processes used or the hypervisor took.
fn times(stat: &str) -> (u64, u64) {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    // The later fields hold guest time, which the first two already include.
    let mut fields = [0_u64; 8];
    for (field, text) in fields.iter_mut().zip(line.split_whitespace()) {
        *field = text.parse().unwrap_or(0);
    }
    let [user, nice, system, _idle, _wait, _interrupts, _soft_interrupts, stolen] = fields;
    (fields.iter().sum(), user + nice + system + stolen)
}

fn buffered_pages(sockstat: &str) -> u64 {
    let line = sockstat.lines().find_map(|line| line.strip_prefix("TCP:")).unwrap_or_default();
    let mut words = line.split_whitespace().skip_while(|word| *word != "mem").skip(1);
    words.next().and_then(|pages| pages.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stolen_time_is_taken_and_interrupts_are_not() {
        let stat = "cpu  10 1 5 100 3 2 4 7 9 9\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(times(stat), (132, 23));
        assert_eq!(times(""), (0, 0));
    }

    #[test]
    fn memory_is_found_by_its_name() {
        assert_eq!(kib("MemFree:  1 kB\nSlab:     321 kB\n", "Slab:"), 321);
        assert_eq!(
            buffered_pages("sockets: used 9\nTCP: inuse 5 orphan 0 tw 0 alloc 7 mem 3\nUDP: mem 1"),
            3
        );
    }
}
