# Functions that measure a server from outside. Scripts source this file with bash. It needs Linux, because it reads the I/O and memory of
# a process from /proc. OMBAK is the program.

# Finds a number in the JSON that `ombak bench` prints.
json_number() { # name
    sed -nE "s/^ *\"$1\": ([0-9.e-]+),?$/\1/p"
}

# A counter of /proc/PID/io. `read_bytes` and `write_bytes` count the disk. `rchar` counts reads of all files, also from
# the cache.
io_counter() { # pid name
    sed -n "s/^$2: //p" "/proc/$1/io"
}

# Memory of a process in bytes. VmRSS is the memory now, and VmHWM is the peak since `reset_peak`.
memory_bytes() { # pid name
    awk -v name="$2:" '$1 == name { printf "%.0f\n", $2 * 1024 }' "/proc/$1/status"
}

# Starts a new peak. If the system does not allow this, the function fails, and the peak is that of the whole process.
reset_peak() { # pid
    echo 5 2>/dev/null >"/proc/$1/clear_refs"
}

disk_bytes() { # directory
    # Files may disappear while `du` counts them.
    { du -s --block-size=1 "$1" 2>/dev/null || true; } | cut -f1
}

free_bytes() { # directory
    df --output=avail --block-size=1 "$1" | tail -1
}

# Prints a line for each thread: its number, its name without the digits at the end, and its CPU time in ticks. The last
# line has number 0 and the time of the whole process, which includes threads that have ended.
thread_times() { # pid
    local numbers='([-0-9]+ ){10}([0-9]+) ([0-9]+) .*'
    { cat "/proc/$1"/task/*/stat 2>/dev/null || true; } |
        sed -E "s/^([0-9]+) \((.*)\) . $numbers/\1\t\2\t\4\t\5/" |
        awk -F'\t' -v OFS='\t' '{ sub(/[ :#-]*[0-9]+$/, "", $2); print $1, $2, $3 + $4 }'
    sed -E "s/^[0-9]+ \(.*\) . $numbers/\2 \3/" "/proc/$1/stat" | awk -v OFS='\t' '{ print 0, "", $1 + $2 }'
}

# Compares two outputs of `thread_times`. Prints the CPU seconds of the whole process, and the share of each group of
# threads.
thread_parts() { # before after
    awk -F'\t' -v tick="$(getconf CLK_TCK)" '
        NR == FNR { before[$1] = $3; next }
        $1 == 0 { all = $3 - before[0]; next }
        { part[$2] += $3 - before[$1]; known += $3 - before[$1] }
        END {
            printf "%.2f", all / tick
            if (all > known) part["ended or without a name"] += all - known
            for (name in part) if (part[name] > 0) printf "\t%s\t%.3f", name, part[name] / all
            printf "\n"
        }' "$1" "$2"
}

# Finds a number in the output of `ombak status` by the text after it. Prints nothing if this version has no such
# number.
status_counter() { # data directory, what follows
    "$OMBAK" --data-dir "$1" status | sed -nE "s/^(.*[^0-9])?([0-9]+) $2.*/\2/p" | head -1
}

# Compares the slowest second of a series with the mean of all seconds. Prints nothing if the series has no whole
# second.
slowest_second() { # series
    awk -F, 'NR > 1 { sum += $2; seconds++; if (seconds == 1 || $2 < least) least = $2 }
        END { if (sum > 0) printf "%.3f\n", least / (sum / seconds) }' "$1"
}

# Limits the memory for the store of all servers that start later. This fails if the program does not know the option,
# because it would ignore it.
use_memory() { # script, bytes or nothing
    [ -n "$2" ] || return 0
    if ! "$OMBAK" config show | grep -q '^store_memory_bytes_max'; then
        echo "$1: $OMBAK has no store_memory_bytes_max" >&2
        return 2
    fi
    export OMBAK_STORE_MEMORY_BYTES_MAX=$2
}

# The processor time of a process, in ticks.
cpu_ticks() { # pid
    thread_times "$1" | tail -1 | cut -f3
}

# Waits until a process takes less than a twentieth of a processor. Fails if it does not within some seconds.
wait_until_idle() { # pid seconds
    local before deadline=$((SECONDS + $2))
    while [ "$SECONDS" -lt "$deadline" ]; do
        before=$(cpu_ticks "$1")
        sleep 1
        [ $((($(cpu_ticks "$1") - before) * 20)) -ge "$(getconf CLK_TCK)" ] || return 0
    done
    return 1
}
