//! The program without the wrapper is the judge. The table's programs and parents are in `testing/clients/wrapped`.

use super::{IDLE, LIMIT, printed, wrapper};
use anyhow::{Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::commands::dev_agent;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, is_running};
use blackbox::tools;
use blackbox::wait::until_true;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::Read;
use std::process::{Command, Stdio};

const TOOLS: &[&str] = &["/usr/bin/python3", "npm", "nginx", "gunicorn", "supervisord", "pgrep"];

/// Compares a program under these parents, and in scheduled runs under all parents.
fn compare(program: &str, parents: &[&str]) -> Result<()> {
    let server = Launch::dev().start()?;
    let usual = parents.iter().map(|parent| format!("{program}:{parent}")).collect();

    let mut command = Command::new("/usr/bin/python3");
    command.arg("-B").arg(workspace().join("testing/clients/wrapped/compare.py")).arg(rutter());
    command.args(testkit::scheduled::size(usual, vec![program.to_owned()]));
    command.env("CONSUL_HTTP_ADDR", server.http.to_string());

    println!("{}", tools::printed(command)?);
    Ok(())
}

macro_rules! table {
    ($($test:ident: $program:literal under $parents:expr;)*) => {$(
        #[test]
        #[ignore = "full tier: other programs"]
        fn $test() -> Result<()> {
            on_own_machine(TOOLS, || compare($program, &$parents))
        }
    )*};
}

table! {
    a_single_process_behaves_the_same: "plain" under ["terminal", "nohup", "hang_up"];
    a_script_without_exec_behaves_the_same: "script" under ["shell", "calling_script", "job"];
    a_script_with_a_trap_behaves_the_same: "trap" under ["stopasgroup", "pipeline"];
    a_program_with_a_worker_and_a_daemon_behaves_the_same: "family" under ["every_signal"];
    npm_start_behaves_the_same: "npm" under ["supervisord"];
    nginx_behaves_the_same: "nginx" under ["init"];
    gunicorn_behaves_the_same: "gunicorn" under ["shell"];
}

#[test]
fn ignored_signals_the_mask_and_descriptors_are_inherited() -> Result<()> {
    let server = Launch::dev().start()?;
    let wrapper = format!("\"$0\" run -name=web -http-addr={} --", server.http);
    let state = "grep -E '^(SigIgn|SigBlk)' /proc/self/status";

    for (parent, program) in [
        ("env --default-signal", state),
        ("env --ignore-signal=HUP,INT,PIPE,CHLD --block-signal=USR1,TERM", state),
        ("exec 7< /dev/null;", "ls /proc/self/fd"),
        ("exec env LISTEN_PID=$$", "sh -c 'echo $((LISTEN_PID - $$))'"),
    ] {
        let output = |prefix: &str| {
            let script = format!("{parent} {prefix} {program}");
            tools::run(&["sh", "-c", &script, &rutter().to_string_lossy()])
        };

        assert_eq!(output(&wrapper)?, output("")?, "{parent}");
    }
    Ok(())
}

#[test]
fn the_wrapper_holds_no_pipe_open_and_needs_no_reader_of_its_messages() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    let (reader, broken) = std::io::pipe()?;
    drop(reader);

    let script = "echo ran; exec >&-; timeout 30 cat > /dev/null && exit 3";
    let mut command = cli.command(&["run", "-name=web", "-port=0", "--", "sh", "-c", script]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(broken).spawn()?;

    let mut output = String::new();
    child.stdout.take().expect("it is a pipe").read_to_string(&mut output)?;
    assert_eq!(output, "ran\n");
    assert_eq!(child.wait()?.code(), Some(3));
    Ok(())
}

#[test]
fn the_stop_signal_is_translated_and_stubborn_descendants_are_killed() -> Result<()> {
    let server = Launch::dev().start()?;
    let script = format!(
        "trap 'exit 4' USR1; setsid sh -c 'trap \"\" USR1 TERM; echo pid $$; exec sleep 100' & {IDLE}"
    );
    let flags = ["-stop-signal=USR1", "-stop-timeout=200ms", "-drain-delay=0s"];
    let mut process = wrapper(&server, &flags, &script).spawn()?;
    let descendant = printed(&process, "pid ")?;

    process.signal(Signal::SIGTERM)?;
    ensure!(process.wait_end(LIMIT)?.code() == Some(4));
    ensure!(!is_running(descendant));
    process.wait_for_output(&["-stop-timeout"]).map(drop)
}

#[test]
fn a_killed_wrapper_takes_the_programs_group_along() -> Result<()> {
    let server = Launch::dev().start()?;

    for is_stopping in [false, true] {
        // Only the SIGKILL that follows a supervisor's unsuccessful stop ends a process that ignores SIGTERM.
        let disposition = if is_stopping { "\"\"" } else { "-" };
        let script = format!(
            "trap 'echo stopping' TERM; sh -c 'trap {disposition} TERM; echo pid $$; exec sleep 100' & wait; wait"
        );
        let process = wrapper(&server, &["-drain-delay=0s"], &script).spawn()?;
        let descendant = printed(&process, "pid ")?;

        if is_stopping {
            process.signal(Signal::SIGTERM)?;
            process.wait_for_output(&["stopping"])?;
        }
        kill(Pid::from_raw(process.pid().cast_signed()), Signal::SIGKILL)?;
        until_true("the descendant's end", LIMIT, || !is_running(&descendant))?;
    }
    Ok(())
}
