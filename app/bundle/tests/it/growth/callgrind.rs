//! Runs a test again under callgrind, and counts the instructions of all its threads between marks.

use std::fmt::Write;
use std::path::Path;
use std::process::Command;

/// Set for the run under callgrind. It names the file for that run's list of cases.
const CASES_FILE: &str = "RUTTER_GROWTH_CASES";

/// The cost of one case.
#[derive(Debug)]
pub struct Measurement {
    pub case: String,
    pub instructions: u64,
    /// The size of its response.
    pub bytes: usize,
}

/// Callgrind writes a numbered file with the counts so far whenever this is called, and then counts from 0.
#[expect(unsafe_code, reason = "no other symbol has this name")]
#[unsafe(no_mangle)]
#[inline(never)]
pub fn growth_mark() {}

/// The instructions between two marks, by the number of the file that has them.
#[derive(Debug, Clone, Copy)]
pub struct Span(usize);

/// Sets marks, and lists the cases between them.
#[derive(Default)]
pub struct Counter {
    input: String,
    marks: usize,
    cases: String,
}

impl Counter {
    /// What the test has prepared before it started callgrind.
    pub fn input(&self) -> &str {
        &self.input
    }

    /// Ends the span since the previous mark, and begins the next one.
    pub fn mark(&mut self) -> Span {
        growth_mark();
        self.marks += 1;
        Span(self.marks)
    }

    /// Records a case. The instructions of `baseline` are not its own.
    pub fn record(&mut self, case: &str, span: Span, baseline: Option<Span>, bytes: usize) {
        let baseline = baseline.map_or(0, |span| span.0);
        writeln!(self.cases, "{} {baseline} {bytes} {case}", span.0).unwrap();
    }
}

/// Returns the measurements; `None` in the process that runs under callgrind.
pub fn run(input: fn() -> String, measure: impl FnOnce(&mut Counter)) -> Option<Vec<Measurement>> {
    if let Some(file) = std::env::var_os(CASES_FILE) {
        let input = std::fs::read_to_string("input").unwrap();
        let mut counter = Counter { input, ..Counter::default() };
        measure(&mut counter);
        std::fs::write(file, counter.cases).unwrap();
        return None;
    }

    testkit::require(&["valgrind"]);
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("input"), input()).unwrap();

    let output = Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--dump-before=growth_mark",
            "--dump-line=no",
            "--vgdb=no",
            "--quiet",
        ])
        .arg("--callgrind-out-file=counts")
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", std::thread::current().name().unwrap()])
        .env(CASES_FILE, "cases")
        .current_dir(&directory)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy;
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));

    let cases = std::fs::read_to_string(directory.path().join("cases")).unwrap();
    Some(cases.lines().map(|line| measurement(directory.path(), line)).collect())
}

fn measurement(directory: &Path, line: &str) -> Measurement {
    let fields: Vec<&str> = line.splitn(4, ' ').collect();
    let [span, baseline, bytes, case] = fields[..] else { panic!("{line}") };
    let baseline = if baseline == "0" { 0 } else { instructions(directory, baseline) };

    Measurement {
        case: case.to_owned(),
        instructions: instructions(directory, span).saturating_sub(baseline),
        bytes: bytes.parse().unwrap(),
    }
}

fn instructions(directory: &Path, span: &str) -> u64 {
    let counts = std::fs::read_to_string(directory.join(format!("counts.{span}"))).unwrap();
    let total = counts.lines().find_map(|line| line.strip_prefix("summary: "));
    total.unwrap().parse().unwrap()
}
