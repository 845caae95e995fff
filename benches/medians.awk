# Prints the table of compare.sh. Each line of input has the name of a row and the measurements of one round. The rows
# that match `small` also give a geometric mean for each interface and rival.

# Also leaves the column's values in `sorted`.
function median(row, column,    count, i, j) {
    for (count = rounds[row]; i++ < count; sorted[j] = values[row, column, i])
        for (j = i; j > 1 && sorted[j - 1] > values[row, column, i]; j--) sorted[j] = sorted[j - 1]
    return (sorted[int((count + 1) / 2)] + sorted[int(count / 2) + 1]) / 2
}

function cell(value) { return sprintf(value < 10 ? " %8.2f" : value < 100 ? " %8.1f" : " %8.0f", value) }

BEGIN { FS = "\t" }

{
    if (!rounds[$1]++) rows[++row_count] = $1
    columns[$1] = NF
    for (column = 2; column <= NF; column++) values[$1, column, rounds[$1]] = $column + 0
}

END {
    printf "%-48s %26s %17s %17s %17s\n", "", "", "calls/s", "client CPU, us", "server CPU, us"
    printf "%-48s %8s %8s %8s", "", "min", "median", "max"
    for (pair = 0; pair < 3; pair++) printf " %8s %8s", "ombak", "rival"
    print ""
    for (number = 1; number <= row_count; number++) {
        middle = median(row = rows[number], 2)
        line = sprintf("%-48s", row) cell(sorted[1]) cell(middle) cell(sorted[rounds[row]])
        for (column = 3; column <= columns[row]; column++) line = line cell(median(row, column))
        print line
        if (row !~ small) continue
        sub(/^[^ ]* /, "", row)
        if (!cases[row]++) means[++mean_count] = row
        logarithms[row] += log(middle)
    }
    for (number = 1; number <= mean_count; number++) {
        row = means[number]
        printf "geometric mean of %d small calls: %s: %.2f\n", cases[row], row, exp(logarithms[row] / cases[row])
    }
}
