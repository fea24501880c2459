/** Returns the absolute path of the `holdfast` command. Throws if there is none for this platform, or it is not installed. */
export function binaryPath(): string;
